"""Tries six real peers under random faults, and judges their answers by the manual's promises.

The seed decides the faults and the choices of the clients. It cannot repeat the timing of real
processes, so a fault may need several runs to show again.
The exit code is 1 if a promise is broken, and 2 if this machine does not allow a run.
"""

import argparse
import os
import secrets
import shlex
import shutil
import signal
import sys
import tempfile
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

from .agreement import come_to_rest, has_right_members
from .checker import Breach, disagreement, judge
from .clients import Clients, add_ballast, read
from .faults import KINDS, Faults, wait_until_ready
from .history import History, Round
from .hosts import CannotRun, Site, require_tools
from .interfaces import READS, send
from .internal_errors import find_internal_errors

_BUILD = Path(__file__).parents[2] / "build" / "chaos"
_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def say(text: str) -> None:
    """Print a line at once."""
    print(text, flush=True)  # noqa: T201 - a program for a terminal


def ask_all(site: Site, this: Round) -> str:
    """Record the answers of all peers as the round's last ones; return why they are not at rest."""
    this.final, this.incarnations = [], {}
    answers = []
    for host in site.hosts:
        life = host.peer.life.name
        reply = send(host.peer, "native", ("GET", "/v1/members", None))
        if reply.status != 200:
            return f"{life} does not answer"
        members = {each["name"]: each for each in reply.json()["members"]}
        statuses = {name: member["status"] for name, member in members.items()}
        if not has_right_members(site, statuses):
            return f"{life} lists {statuses}"
        this.incarnations[life] = "{epoch}/{incarnation}".format(**members[host.name])
    for topic, interface in READS:
        # The other interfaces derive from the same state, so one peer is enough.
        some = [site.hosts[len(site.history.rounds) % len(site.hosts)]]
        for host in site.hosts if interface == "native" else some:
            answer = read(site.history, host.peer, topic, interface)
            if answer is None:
                return f"{host.peer.life.name} does not show its {topic} ({interface})"
            answers.append(answer)
    this.final = answers
    return disagreement(answers)


def compare_fresh_peer(site: Site) -> str:
    """Start a peer with a new name and an empty disk; return what it shows differently."""
    fresh = site.spare
    fresh.lose_disk(rename=True)
    fresh.start()
    wait_until_ready([fresh])
    # A lease may end between two reads. Retry, but for less time than the shortest lease lasts.
    for _ in range(4):
        answers = [
            read(site.history, host.peer, topic, "native")
            for topic in ("instances", "keys")
            for host in (site.hosts[0], fresh)
        ]
        difference = "a peer does not answer" if None in answers else disagreement(answers)
        if not difference:
            break
        time.sleep(0.5)
    fresh.send(signal.SIGTERM)
    fresh.wait()
    return difference


def run(site: Site, clients: Clients, options: argparse.Namespace) -> list[Breach]:
    """Start the peers and bring rounds of faults; return the broken promises."""
    history, faults = site.history, Faults(site, options.seed, wait_until_ready)
    history.rounds.append(Round(0.0, outage=True))
    for host in site.hosts:
        host.start()
    wait_until_ready(site.hosts)
    clients.start()
    kinds, breaches = faults.rounds(options.only), []
    deadline, filled = history.now() + options.seconds, set()
    kind = "start"
    while True:
        for host in site.hosts:
            if host.disk not in filled:
                filled.add(host.disk)
                add_ballast(host.peer)
        history.rounds[-1].undecided = not clients.swapper.race()
        clients.deciding = True
        if kind == "start":
            time.sleep(3)
        else:
            getattr(faults, kind)()
        clients.pause()
        repaired, this = history.now(), history.rounds[-1]
        awaited = come_to_rest(site, ask_all)
        if clients.errors:
            raise clients.errors[0]
        # A busy machine takes longer, and tries no less.
        is_done = history.now() > deadline and len(history.rounds) > len(options.only)
        if (is_done or kind in {"replace", "reseed"}) and not this.unrest:
            this.fresh_difference = compare_fresh_peer(site)
        found = judge(history, len(history.rounds) - 1)
        breaches += found
        what = "; ".join(text for _, text in this.events) if kind != "rolling" else ""
        verdict = "BROKEN" if found else f"agreed after {this.end - repaired:.0f} s"
        if this.end - repaired > 10 and awaited and not found:
            verdict += f" (until then, {awaited})"
        say(f"{this.start:5.0f} s  {kind}{': ' * bool(what)}{what}: {verdict}")
        if this.unrest or is_done or (found and not options.all):
            return breaches
        kind = next(kinds)
        history.rounds.append(Round(history.now()))


def tell(history: History, breaches: list[Breach]) -> None:
    """Print one story for each broken promise, and how much was judged."""
    for promise in dict.fromkeys(each.promise for each in breaches):
        same = [each for each in breaches if each.promise == promise]
        first = min(same, key=lambda each: len(each.story))
        say(f"\nBroken: {promise}\n" + "\n".join(first.story))
        if others := sorted({each.subject for each in same} - {first.subject}):
            say(f"           Likewise: {', '.join(others)}")
    done = Counter(each.interface for each in history.requests if each.outcome == "acknowledged")
    changes = ", ".join(f"{count} {interface}" for interface, count in done.most_common())
    say(f"\nAcknowledged requests: {changes or 'none'}. Answers: {len(history.answers)}.")


def read_options() -> argparse.Namespace:
    """Return the options of the command line."""
    parser = argparse.ArgumentParser("python -m tests.chaos", description=__doc__)
    add = parser.add_argument
    add("--seed", type=int, default=secrets.randbelow(1_000_000), help="default: a new one")
    add(
        "--seconds",
        type=float,
        default=110,
        help="go on for this long, and until each fault has come once (default: 110)",
    )
    add(
        "--gossamer",
        metavar="COMMAND",
        type=shlex.split,
        default=[str(Path(sys.executable).with_name("gossamer"))],
        help="the command under test (default: the one beside this Python)",
    )
    add("--only", nargs="+", choices=KINDS, default=KINDS, help="bring only these faults")
    add("--all", action="store_true", help="go on after a round with a broken promise")
    add("--judge", type=Path, metavar="FILE", help="run nothing, and judge a saved history.json")
    return parser.parse_args()


def interrupt(*_: object) -> None:
    """End the run at the first signal; later ones must not break off the cleaning."""
    for number in _SIGNALS:
        signal.signal(number, signal.SIG_IGN)
    raise KeyboardInterrupt


def main() -> int:
    """Make one run, and return the exit code."""
    options = read_options()
    if options.judge:
        history = History.load(options.judge)
        breaches = [x for number in range(len(history.rounds)) for x in judge(history, number)]
        tell(history, breaches)
        return int(bool(breaches))
    require_tools()
    if shutil.which(options.gossamer[0]) is None:
        raise CannotRun(f"there is no command {options.gossamer[0]}")
    for number in _SIGNALS:
        signal.signal(number, interrupt)
    say(f"Chaos with seed {options.seed}: 'make chaos SEED={options.seed}' repeats its faults.")
    history = History()
    with ExitStack() as cleanup:
        directory = cleanup.enter_context(tempfile.TemporaryDirectory(prefix="gossamer-chaos-"))
        site = Site(options.gossamer, Path(directory), history)
        site.build(cleanup)
        clients = Clients(site, options.seed)
        cleanup.callback(clients.ended.set)
        breaches = run(site, clients, options) + find_internal_errors(site.logs)
        clients.ended.set()
        tell(history, breaches)
        if not breaches:
            say(f"Seed {options.seed} passed: all promises held in {len(history.rounds)} rounds.")
            return 0
        saved = _BUILD / f"seed-{options.seed}-{os.getpid()}"
        shutil.copytree(site.logs, saved, dirs_exist_ok=True)
        history.save(saved / "history.json")
        say(f"Seed {options.seed} FAILED. The history and the peers' logs are in {saved}.")
        return 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except CannotRun as error:
        say(f"chaos cannot run here: {error}.")
        sys.exit(2)
    except KeyboardInterrupt:
        sys.exit(130)
