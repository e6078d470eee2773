"""Who may mark an instance as `failing`, and whose mark its owner publishes.

Each witness has a mark of its own, and ends only that. `decide` chooses among them: a mark that
lowers the rank beats a report that most requests fail, and otherwise the first row of the table.

A registration turns witnesses off with the key `SWITCH` of its metadata. Users write `off`, which
stays there. The values of the web helpers move into the record, so their users never see the key.
"""

from collections.abc import Iterable, Mapping
from typing import Final, Literal, NamedTuple

from ._errors import BadInput, shorten
from .failing import MOST_FAIL, Mark

Witness = Literal["port", "program", "sidecar", "queue", "log"]

SWITCH: Final = "gossamer-marks"
_OFF, _HELPER, _HELPER_OFF = "off", "helper", "helper-off"


class _Row(NamedTuple):
    off_with: tuple[str, ...] = ()
    """The values of the switch with which it does not count."""
    sees_all_callers: bool = True


_TABLE: Final = frozendict[Witness, _Row](
    # The program has disconnected, and its port is closed.
    port=_Row(),
    # `mark_failing`: the application, its helper, or an operator.
    program=_Row(),
    # The responses that pass the instance's own Envoy.
    sidecar=_Row(off_with=(_OFF, _HELPER_OFF, _HELPER)),
    # The kernel's queue of connections that the program has not taken.
    queue=_Row(off_with=(_OFF, _HELPER_OFF)),
    # The responses in a gateway's access log. A helper knows its application better.
    log=_Row(off_with=(_OFF, _HELPER_OFF, _HELPER), sees_all_callers=False),
)
_ORDER: Final = tuple(_TABLE)


def is_heard(witness: Witness, switch: str) -> bool:
    """Return whether a witness counts for an instance whose switch has this value."""
    return switch.lower() not in _TABLE[witness].off_with


def decide(marks: Iterable[tuple[Witness, Mark]], switch: str) -> Mark | None:
    """Return the mark of an instance, from those of its witnesses."""
    heard = [
        (mark if _TABLE[witness].sees_all_callers else _weakened(mark), _ORDER.index(witness))
        for witness, mark in marks
        if is_heard(witness, switch)
    ]
    return min(heard, key=lambda pair: (not pair[0].is_failing, pair[1]))[0] if heard else None


def _weakened(mark: Mark) -> Mark:
    """Others may call the instance with success: one client moves no calls, and none a region."""
    return MOST_FAIL if mark.tentative else mark._replace(tentative=mark.is_failing)


def helper_switch(*, mark_failing: bool) -> dict[str, str]:
    """Return the pair that a web helper adds to the metadata."""
    return {SWITCH: _HELPER if mark_failing else _HELPER_OFF}


def take_helper_switch(metadata: object) -> tuple[object, str]:
    """Return unchecked metadata without a helper's switch, and that switch; raises `BadInput`."""
    if not isinstance(metadata, Mapping) or SWITCH not in metadata:
        return metadata, ""
    value = metadata[SWITCH]
    if value in (_HELPER, _HELPER_OFF):
        return {key: text for key, text in metadata.items() if key != SWITCH}, value
    if str(value).lower() != _OFF:
        raise BadInput(
            "metadata", f"metadata value of {SWITCH} must be {_OFF!r}, not {shorten(repr(value))}"
        )
    return metadata, ""
