"""The instances of each service by status, from counts alone: no instance is unpacked.

The text is written by hand: it is the same in both formats, and may have 15,000 lines.
"""

from collections.abc import Iterable, Iterator

import trio

from gossamer.peers.model import ServiceSummary, split_name

MAX_SERVICES = 2500
_SLICE = 250
_STATUSES = ("UP", "UNVERIFIED", "STARTING", "DOWN", "OUT_OF_SERVICE", "UNKNOWN")
_ESCAPES = str.maketrans({"\\": r"\\", '"': r"\"", "\n": r"\n"})
_HEAD = """\
# HELP gossamer_services_omitted Services beyond the limit of gossamer_service_instances.
# TYPE gossamer_services_omitted gauge
gossamer_services_omitted {}
# HELP gossamer_service_instances Instances of a service; UNVERIFIED is UP at an unreachable peer.
# TYPE gossamer_service_instances gauge
"""


async def expose_services(services: Iterable[ServiceSummary], lost: Iterable[str]) -> bytes:
    """Return the series; beyond the limit, available services are omitted first."""
    summaries = {name: ServiceSummary(name, 0, 0) for name in lost}
    for count, service in enumerate(services, 1):
        summaries[service.name] = service
        if count % _SLICE == 0:
            await trio.lowlevel.checkpoint()
    ranked = sorted(summaries.values(), key=lambda service: service.up > service.unverified)
    pieces = [_HEAD.format(max(len(ranked) - MAX_SERVICES, 0)).encode()]
    for count, service in enumerate(ranked[:MAX_SERVICES], 1):
        pieces.append("".join(_lines(service)).encode())
        if count % _SLICE == 0:
            await trio.lowlevel.checkpoint()
    return b"".join(pieces)


def _lines(service: ServiceSummary) -> Iterator[str]:
    namespace, name = split_name(service.name.translate(_ESCAPES))
    counts = {str(status): count for status, count in service.statuses.items()}
    counts |= {"UP": service.up - service.unverified, "UNVERIFIED": service.unverified}
    for status in _STATUSES:
        labels = f'namespace="{namespace}",service="{name}",status="{status}"'
        yield f"gossamer_service_instances{{{labels}}} {counts.get(status, 0)}\n"
