"""The keyword arguments of operations, each with its meaning.

`Peer`, its forms for threads and asyncio, the clients and the HTTP interface take them from here.
"""

from typing import Annotated, TypedDict

from gossamer.peers.model import EXPIRES_MOST, REASON_LENGTH, Instance


class StatusFields(TypedDict, total=False):
    """The arguments of an override, as operators give them over HTTP."""

    reason: Annotated[str | None, "Why you override the status.", ("maxLength", REASON_LENGTH)]
    expires: Annotated[
        float | None,
        "The seconds after which the override expires; None for never.",
        ("minimum", 0.001),
        ("maximum", EXPIRES_MOST),
    ]


class _Author(TypedDict, total=False):
    by: Annotated[str | None, "The author of this change; the peer's name if omitted."]


class _Placed(TypedDict, total=False):
    namespace: Annotated[str | None, "The namespace of the service; the program's if omitted."]


class OverrideFields(StatusFields, _Author, _Placed, total=False):
    """The keyword arguments of `peer.set_status`."""


class DeregisterFields(_Placed, total=False):
    """The keyword arguments of `deregister`."""

    owner: Annotated[str | None, "Deregister only the instance that this peer has registered."]
    stamp: Annotated[str | None, "Deregister the instance only if it still has this stamp."]
    drain: Annotated[float | None, "The seconds to drain it before it is deregistered."]
    failed: Annotated[
        bool, "It has crashed: if it is the last instance, its service is lost. Not with `drain`."
    ]


class EndFields(TypedDict, total=False):
    """When a key ends."""

    ttl: Annotated[
        float | None, "The key expires after this many seconds; each write resets the TTL."
    ]
    instance: Annotated[
        Instance | str | None,
        "The key is deleted with this instance: one from `register`, or SERVICE/ID.",
    ]


class PutAllFields(EndFields, _Author, total=False):
    """The keyword arguments of `kv.put_all`."""


class _Typed(EndFields, total=False):
    content_type: Annotated[str | None, "The type of the value, such as `application/json`."]


class CasFields(_Typed, _Author, total=False):
    """The keyword arguments of `kv.put` that go with `cas`."""


class ValueFields(_Typed, total=False):
    """The arguments of one value, as callers over HTTP give them."""

    stamp: Annotated[
        str | None,
        (
            "Write only if the value at this peer has this stamp, or if there is none and the stamp"
            " is empty. This is not a lock: another peer may write at the same moment."
        ),
    ]


class PutFields(ValueFields, _Author, total=False):
    """The keyword arguments of `kv.put`."""
