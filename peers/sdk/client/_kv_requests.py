"""The requests of a client for the key-value store, as in `_requests.py`."""

from collections.abc import Mapping
from dataclasses import replace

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
)
from gossamer.peers.system.inputs import Json, path_of

from ._requests import ApiRequest, Reply, if_match, securing


def get(key: str) -> ApiRequest[KeyValue | None]:
    """Raises `Unavailable` if no peer is ready, and the one that answers has no value."""

    def read(reply: Reply) -> KeyValue | None:
        found = _values(reply)
        if not found and is_starting(each.code for each in found.reasons):
            raise Unavailable(
                f"no peer is ready, so it is not known whether {key!r} has a value: ask again, or"
                " give the address of a peer that has joined its mesh"
            )
        return found[0] if found else None

    return ApiRequest(path=path_of_key(key), query={"details": "true"}, read=read)


def keys(prefix: str = "") -> ApiRequest[KeyTuple[str]]:
    query = {"keys": "true", "recurse": "true"}
    return ApiRequest(
        path=path_of_key(prefix),
        query=query,
        read=lambda reply: KeyTuple(reply.document["keys"], _reasons(reply)),
    )


def items(prefix: str = "") -> ApiRequest[KeyTuple[KeyValue]]:
    return ApiRequest(path=path_of_key(prefix), query={"recurse": "true"}, read=_values)


def history(key: str) -> ApiRequest[KeyTuple[KeyValue]]:
    return ApiRequest(path=path_of_key(key), query={"history": "true"}, read=_values)


def conflicts(prefix: str = "") -> ApiRequest[KeyTuple[KeyValue]]:
    return ApiRequest(path=path_of_key(prefix), query={"conflicts": "true"}, read=_values)


def put(
    key: str,
    value: bytes | str,
    *,
    content_type: str | None = None,
    ttl: float | None = None,
    instance: Instance | str | None = None,
    stamp: str | None = None,
    durable: bool | None = None,
    replicas: int | None = None,
) -> ApiRequest[KeyValue]:
    """With `durable` the peer answers when the value is on its disk, with `replicas` when this many
    other peers have it; if that takes too long, the value is written all the same.
    """
    usual = TEXT_TYPE if isinstance(value, str) else DEFAULT_TYPE
    expected = {"If-None-Match": "*"} if stamp == "" else if_match(stamp)
    return ApiRequest(
        method="PUT",
        path=path_of_key(key),
        query=_ends(ttl, instance) | securing(durable, replicas),
        headers={"Content-Type": check_content_type(content_type) if content_type else usual}
        | expected,
        body=check_value(value),
        is_repeatable=stamp is None,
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
            raise BadInput("values", f"the value of {key!r} must be text: write others with put")
    return ApiRequest(
        method="POST",
        path="/v1/kv",
        query=_ends(ttl, instance) | securing(durable, replicas),
        body={"values": dict(values)},
        read=_values,
    )


def delete(
    key: str,
    *,
    stamp: str | None = None,
    durable: bool | None = None,
    replicas: int | None = None,
) -> ApiRequest[bool]:
    """Delete a key; return whether it had a value.

    The arguments are as for `put`. Raises `BadInput`, `Changed` or `Unavailable`.
    """
    return ApiRequest(
        method="DELETE",
        path=path_of_key(key),
        query=securing(durable, replicas),
        headers=if_match(stamp),
        is_repeatable=stamp is None,
        accepts=(404,),
        read=lambda reply: reply.status != 404,
    )


def _ends(ttl: float | None, instance: Instance | str | None) -> dict[str, object]:
    named = None if instance is None else "/".join(check_instance(instance))
    return {"ttl": ttl, "instance": named}


def path_of_key(key: str) -> str:
    """Return the path of a key, or of all keys that begin with a prefix."""
    # The slashes of a key stay slashes in the path.
    try:
        return path_of("kv", *key.split("/"))
    except UnicodeEncodeError:
        raise BadInput("key", "key has characters that UTF-8 does not have") from None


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
    why = "the peer that answered may lack a later value; see 'reasons' in its info"
    return tuple(Reason(code, why) for code in codes.split(", ")) if codes else ()
