"""Rate limits for each host, so that a flood of valid updates leaves time for others.

A sender at a living member's address has its own account.
All other senders of a host share one, because a process can send from any number of ports.
With IPv6, that is one account per /64, because a host can use any address within it.

Each account counts datagrams in windows of one second; all windows start together.
A token bucket would be smoother, but takes five times as long per datagram.
Around the start of a window, a sender can send twice the limit within a second; the limits allow
for that.

Only datagrams with a valid seal count, so a stranger cannot use up another sender's account with
garbage from a forged address.
Once an account is used up, its datagrams are dropped before their seal is checked.
"""

from collections.abc import Callable

from gossamer.gossip.state import Address, site_of
from gossamer.gossip.util import GossipConfig

_WINDOW = 1.0


class RateLimits:
    """Counts datagrams and unknown updates by account."""

    def __init__(self, config: GossipConfig, is_member: Callable[[Address], bool]) -> None:
        """`is_member` returns whether a living member has an address."""
        self._is_member = is_member
        self._datagrams_limit = config.sender_datagrams
        self._updates_limit = config.sender_updates
        self._accounts_limit = config.senders
        self._ends = float("-inf")
        self._datagrams: dict[Address, int] = {}
        self._updates: dict[Address, int] = {}

    def __len__(self) -> int:
        return len(self._datagrams)

    def account(self, sender: Address) -> Address:
        """Return a sender's account."""
        return sender if self._is_member(sender) else (site_of(sender[0]), 0)

    def is_spent(self, account: Address, now: float) -> bool:
        """Whether an account is used up in this window; counts nothing."""
        return now < self._ends and self._datagrams.get(account, 0) >= self._datagrams_limit

    def admits(self, account: Address, now: float) -> bool:
        """Count a datagram; return False if the account is used up in this window.

        Accounts beyond the limit share one count.
        `MISDIRECTED` and `UNADDRESSED` are for datagrams whose sender may be forged.
        """
        counts = self._datagrams
        if now >= self._ends:
            self._ends = now + _WINDOW
            counts.clear()
            self._updates.clear()
        count = counts.get(account, 0)
        if not count and len(counts) >= self._accounts_limit and account[0]:
            account = _REST
            count = counts.get(account, 0)
        if count >= self._datagrams_limit:
            return False
        counts[account] = count + 1
        return True

    def allowance(self, account: Address, count: int) -> int:
        """Count the unknown updates of an admitted datagram; return how many may be read."""
        counts = self._updates
        if account not in self._datagrams:
            account = _REST
        before = counts.get(account, 0)
        allowed = min(count, self._updates_limit - before)
        counts[account] = before + allowed
        return allowed


_REST: Address = ("", 0)
MISDIRECTED: Address = ("", 1)
"""The account of datagrams for another epoch of this peer, or for another peer."""
UNADDRESSED: Address = ("", 2)
"""The account of datagrams that are addressed to no epoch."""
