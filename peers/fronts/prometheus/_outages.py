"""How many services serve no call, for alerts at a port that must not name them.

A number alone cannot tell one long outage from short ones that overlap, as in a rolling restart.
So the duration of the longest one is exported too. As with `for` in an alert rule, it is measured
from scrape to scrape.
"""

from collections.abc import Iterable

from gossamer.peers.model import ServiceSummary, count_serving

_TOTALS = """\
# HELP gossamer_services_unavailable Services that have no reachable instance that is UP.
# TYPE gossamer_services_unavailable gauge
gossamer_services_unavailable {unavailable}
# HELP gossamer_services_unavailable_seconds The longest time for which one of them has had none.
# TYPE gossamer_services_unavailable_seconds gauge
gossamer_services_unavailable_seconds {longest:.3f}
# HELP gossamer_services_failing Services whose UP instances are all marked as failing.
# TYPE gossamer_services_failing gauge
gossamer_services_failing {failing}
"""


class Outages:
    """Remembers since which scrape each service has been unavailable."""

    def __init__(self) -> None:
        self._since: dict[str, float] = {}

    def expose(
        self, services: Iterable[ServiceSummary], deregistered: Iterable[str], now: float
    ) -> bytes:
        """Return the series for this scrape; a deregistered service is no outage."""
        ended = set(deregistered)
        idle = [each for each in services if count_serving(each) <= 0 and each.name not in ended]
        unavailable = (each.name for each in idle if each.up == each.unverified)
        self._since = {name: self._since.get(name, now) for name in unavailable}
        return _TOTALS.format(
            unavailable=len(self._since),
            longest=now - min(self._since.values(), default=now),
            failing=len(idle) - len(self._since),
        ).encode()
