"""The wait for agreement at the end of each round."""

from collections.abc import Callable
from math import inf

from .checker import HARMLESS, judge
from .history import Round
from .hosts import Site

# In seconds: how long peers may differ after a repair, and how long they may agree on something
# wrong. Both are far more than they need, and only a run that fails waits that long.
_TO_AGREE = 90.0
_TO_CORRECT = 20.0


def has_right_members(site: Site, statuses: dict[str, str]) -> bool:
    """Whether a peer lists exactly the hosts as alive, and suspects no member."""
    alive = {name for name, status in statuses.items() if status == "alive"}
    return alive == {host.name for host in site.hosts} and "suspect" not in statuses.values()


def come_to_rest(site: Site, ask_all: Callable[[Site, Round], str]) -> str:
    """End a round: wait until the peers agree twice on something right, or patience ends.

    `ask_all` records the round's last answers, and returns why the peers are not at rest.
    Returns the last thing that it had to wait for.
    """
    history, this = site.history, site.history.rounds[-1]
    deadline = history.now() + _TO_AGREE
    awaited, was_right = "", False
    while True:
        this.unrest = ask_all(site, this)
        this.end = now = history.now()
        for host in site.hosts:
            if host.exit_code is not None:
                this.unrest = f"{host.peer.life.name} has ended with exit code {host.exit_code}"
                return this.unrest
        this.agreed = inf if this.unrest else min(this.agreed, now)
        wrong = [] if this.unrest else judge(history, len(history.rounds) - 1, only_final=True)
        # A disk that has not caught up would lose changes in the next round.
        doubts = {code for answer in this.final for code in answer.reasons} - (HARMLESS - {"disk"})
        if doubts and not (this.unrest or wrong):
            this.unrest = f"the answers are still degraded: {', '.join(sorted(doubts))}"
        is_right = not (this.unrest or wrong)
        if not is_right:
            awaited = this.unrest or f"{wrong[0].subject} is wrong"
        if was_right if is_right else now > (this.agreed + _TO_CORRECT if wrong else deadline):
            return awaited
        was_right = is_right
        site.sleep(0.6)
