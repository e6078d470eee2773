"""The requests of a client for the key-value store, as in `_requests.py`."""

from collections.abc import Mapping
from dataclasses import replace

from gossamer.peers.api_client import ApiRequest, Reply
from gossamer.peers.inputs import Json, routes
from gossamer.peers.model import (
    DEFAULT_TYPE,
    TEXT_TYPE,
    BadInput,
    Instance,
    KeyTuple,
    KeyValue,
    Reason,
    Unavailable,
    check_content_type,
    check_instance,
    check_value,
    is_starting,
    read_region,
)

from ._requests import if_match


def get(key: str, *, region: str | None = None) -> ApiRequest[KeyValue | None]:
    """Raises `Unavailable` if no peer is ready, and the one that answers has no value."""
    if not key.replace("./", ""):  # no key is empty, and this path would list the whole store
        return ApiRequest(routes.LIVE, read=lambda _: None)

    def read(reply: Reply) -> KeyValue | None:
        found = _values(reply)
        if not found and is_starting(each.code for each in found.reasons):
            raise Unavailable(
                f"no peer is ready, so it is not known whether {key!r} has a value: ask again, or"
                " give the address of a peer that has joined its mesh"
            )
        return found[0] if found else None

    return ApiRequest(
        routes.kv_details(sendable(key)).with_query(region=read_region(region)), read=read
    )


def stamp(key: str) -> ApiRequest[str]:
    request = get(key)

    def read(reply: Reply) -> str:
        value = request.read(reply)
        return "" if value is None else value.stamp

    return ApiRequest(request.line, read=read)


def keys(prefix: str = "", *, region: str | None = None) -> ApiRequest[KeyTuple[str]]:
    return ApiRequest(
        routes.kv_keys(sendable(prefix), recurse=True).with_query(region=read_region(region)),
        read=lambda reply: KeyTuple(reply.document["keys"], _reasons(reply)),
    )


def items(prefix: str = "", *, region: str | None = None) -> ApiRequest[KeyTuple[KeyValue]]:
    line = routes.kv_items(sendable(prefix)).with_query(region=read_region(region))
    return ApiRequest(line, read=_values)


def history(key: str) -> ApiRequest[KeyTuple[KeyValue]]:
    return ApiRequest(routes.kv_history(sendable(key)), read=_values)


def conflicts(prefix: str = "") -> ApiRequest[KeyTuple[KeyValue]]:
    return ApiRequest(routes.kv_conflicts(sendable(prefix)), read=_values)


def put(
    key: str,
    value: bytes | str,
    *,
    content_type: str | None = None,
    ttl: float | None = None,
    instance: Instance | str | None = None,
    stamp: str | None = None,
    cas: str | int | None = None,
    durable: bool | None = None,
    replicas: int | None = None,
) -> ApiRequest[KeyValue]:
    """With `durable` the peer answers when the value is on its disk, with `replicas` when this many
    other peers have it; if that takes too long, the value is written all the same.
    With `cas`, write only if the value in the whole mesh has this stamp; 0 means a new key.
    After `Unavailable` with the `field` `cas`, the write may have been made.
    """
    usual = TEXT_TYPE if isinstance(value, str) else DEFAULT_TYPE
    expected = {"If-None-Match": "*"} if stamp == "" else if_match(stamp)
    securing = routes.securing(durable, replicas)
    return ApiRequest(
        routes.kv_put(
            sendable(key), ttl=ttl, instance=_named(instance), securing=securing
        ).with_query(cas=_cas(cas)),
        headers={"Content-Type": check_content_type(content_type) if content_type else usual}
        | expected,
        body=check_value(value),
        is_repeatable=stamp is None and cas is None,
        read=lambda reply: value_of(reply.document),
    )


def put_all(
    values: Mapping[str, str | None],
    *,
    ttl: float | None = None,
    instance: Instance | str | None = None,
    durable: bool | None = None,
    replicas: int | None = None,
) -> ApiRequest[tuple[KeyValue, ...]]:
    """Write up to 64 keys, of which every peer shows all or none; None deletes a key.

    The other arguments are as for `put`, and apply to each key.
    Raises `BadInput`, `NotFound` for the instance, `TooLarge` or `Unavailable`, with nothing
    changed.
    """
    for key, value in values.items():
        if not isinstance(value, str | None):
            raise BadInput(
                "values", f"the value of {key!r} must be a string: write others with put"
            )
    securing = routes.securing(durable, replicas)
    return ApiRequest(
        routes.kv_put_all(ttl=ttl, instance=_named(instance), securing=securing),
        body={"values": dict(values)},
        read=_values,
    )


def delete(
    key: str,
    *,
    stamp: str | None = None,
    cas: str | int | None = None,
    durable: bool | None = None,
    replicas: int | None = None,
) -> ApiRequest[bool]:
    """Delete a key; return whether it had a value.

    The arguments are as for `put`. Raises `BadInput`, `Changed` or `Unavailable`.
    """
    return ApiRequest(
        routes.kv_delete(sendable(key), routes.securing(durable, replicas)).with_query(
            cas=_cas(cas)
        ),
        headers=if_match(stamp),
        is_repeatable=stamp is None and cas is None,
        accepts=(404,),
        read=lambda reply: reply.status != 404,
    )


def _cas(cas: str | int | None) -> str | None:
    # `kv.stamp` is empty for a key without a value.
    return None if cas is None else str(cas) or "0"


def _named(instance: Instance | str | None) -> str | None:
    return None if instance is None else "/".join(check_instance(instance))


def sendable(key: str) -> str:
    """Return a key or a prefix; raises `BadInput` if a path cannot have it."""
    try:
        key.encode(errors="surrogateescape")
    except UnicodeEncodeError:
        raise BadInput("key", "key has characters that UTF-8 cannot encode") from None
    return key


def value_of(shown: Json) -> KeyValue:
    """Return the value that a document of a peer describes."""
    return KeyValue.from_json(shown)  # type: ignore[arg-type]


def _values(reply: Reply) -> KeyTuple[KeyValue]:
    reasons = _reasons(reply)
    found = (replace(value_of(each), reasons=reasons) for each in reply.document["items"])
    return KeyTuple(found, reasons)


def _reasons(reply: Reply) -> tuple[Reason, ...]:
    """Return the reasons for which the peer may lack later values."""
    codes = reply.headers.get("x-gossamer-reasons")
    why = "the peer that responded may lack a newer value; see 'reasons' and 'regions' in its info"
    return tuple(Reason(code, why) for code in codes.split(", ")) if codes else ()
