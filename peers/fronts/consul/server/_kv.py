"""Consul's key-value store, with the values of the mesh's own."""

from base64 import b64encode
from collections.abc import Callable, Sequence
from functools import partial

import trio

from gossamer.peers.fronts.consul.codec import flags_of, value_type
from gossamer.peers.model import KV_BATCH, TEXT_TYPE, TRAFFIC_KEYS, KeyValue
from gossamer.peers.model.api import Catalog, KeyValueAccess
from gossamer.peers.system.http import (
    Answer,
    Headers,
    HttpError,
    Pending,
    Query,
    Request,
    Response,
    current_caller,
    encode_json,
    json_response,
)

from ._catalog import check_joined, show_index
from ._requests import Steps, read_flag, read_query, read_wait

WHY_NO_LOCKS = (
    "In a partition, the mesh would give a lock to both sides: use a lease of Kubernetes,"
    " etcd or a database"
)
_LOCKS = ("cas", "acquire", "release")
_FLAGS_MOST = (1 << 64) - 1
# A stored page must not act in a browser as if it were the peer's own.
_INERT: Headers = (
    (b"Content-Security-Policy", b"sandbox"),
    (b"X-Content-Type-Options", b"nosniff"),
)
# Bytes of values that are encoded in one slice, which takes 1 to 3 ms.
_SLICE_BYTES = 512 * 1024
_EACH = 4096

DeleteUnseen = Callable[[str, str | None], object]
"""Deletes the earlier values under a prefix that arrive later, by an author; checks no rights."""


class KvHandlers:
    """The handlers of requests for keys."""

    def __init__(
        self, catalog: Catalog, kv: KeyValueAccess, delete_unseen: DeleteUnseen | None
    ) -> None:
        self._catalog = catalog
        self._kv = kv
        self._delete_unseen = delete_unseen

    def read(self, request: Request) -> Answer:
        """Return a value, or all that begin with the key; with `index`, after the next change."""
        query, key = read_query(request), request.parameters["key"]
        check_joined(self._catalog)
        is_list = read_flag(query, "recurse") or read_flag(query, "keys")
        if not key and not is_list:
            raise HttpError(400, "Missing key name", "key")
        index, wait = read_wait(query)
        if index is None or index > self._kv.index:
            return self._answer(key, query, self._kv.index)
        return Pending(partial(self._wait, key, query, index, wait, not is_list), abandoned=True)

    async def _wait(self, key: str, query: Query, index: int, wait: float, exact: bool) -> Response:
        # An unchanged answer has the same index, also if other keys have changed.
        present = index
        with trio.move_on_after(wait):
            present = await self._kv.changed(key, index, exact=exact)
        found = self._answer(key, query, present)
        return await found.wait() if isinstance(found, Pending) else found

    def _answer(self, key: str, query: Query, index: int) -> Response | Pending:
        headers = show_index(max(index, 1))
        if read_flag(query, "keys"):
            names = _fold(self._kv.keys(key), key, query.get("separator", ""))
            if not names:
                return _missing(headers)
            return json_response(list(dict.fromkeys(names)), headers=headers)
        if read_flag(query, "recurse"):
            return Pending(partial(self._list, key, headers), abandoned=True)
        found = self._kv.get(key)
        if found is None:
            return _missing(headers)
        if read_flag(query, "raw"):
            return Response(200, found.value, TEXT_TYPE.encode(), (*headers, *_INERT))
        return json_response([_show(found)], headers=headers)

    async def _list(self, prefix: str, headers: Headers) -> Response:
        pieces, effort = [], 0
        for each in self._kv.each(prefix):
            pieces.append(encode_json(_show(each)))
            effort += len(each.value) + _EACH
            if effort > _SLICE_BYTES:
                effort = 0
                await trio.lowlevel.checkpoint()
        if not pieces:
            return _missing(headers)
        return Response(200, b"[%b]" % b",".join(pieces), headers=headers)

    def write(self, request: Request) -> Response:
        """Write a value."""
        query, key = _read_change(request)
        text = query.get("flags") or "0"
        if not (text.isascii() and text.isdigit() and int(text[:21]) <= _FLAGS_MOST):
            raise HttpError(400, f"Invalid flags: {text[:40]!r}", "flags")
        self._kv.put(key, request.body, content_type=value_type(request.body, int(text)))
        return json_response(True)

    def delete(self, request: Request) -> Steps:
        """Delete a key, or all that begin with it."""
        query, key = _read_change(request)
        if not read_flag(query, "recurse"):
            self._kv.delete(key)
            return json_response(True)
        check_joined(self._catalog)  # else keys that it has not received yet would stay
        names, caller = self._kv.keys(key), current_caller()
        for name in names:  # a refusal must come before the first change
            found = self._kv.get(name) if name.startswith(TRAFFIC_KEYS) else None
            if found is None:
                caller.require("kv", f"write:{name}")
            else:
                caller.require_writing(name, found.value)
            yield
        for first in range(0, len(names), KV_BATCH):
            batch = dict.fromkeys(names[first : first + KV_BATCH])
            self._kv.put_all(batch)
            yield from batch.values()
        # A scope names a prefix, so it covers all keys that may be under this one.
        covers = caller.scopes.allow_own_key(key, "write")  # also values that are no rules
        if self._delete_unseen and covers and caller.scopes.allow("kv", f"write:{key}"):
            self._delete_unseen(key, caller.name)
        return json_response(True)


def _read_change(request: Request) -> tuple[Query, str]:
    query, key = read_query(request), request.parameters["key"]
    lock = next((each for each in _LOCKS if each in query), None)
    if lock is not None:
        raise HttpError(501, f"There is no {lock} here. {WHY_NO_LOCKS}", lock)
    return query, key


def _missing(headers: Headers) -> Response:
    return Response(404, b"", b"text/plain; charset=utf-8", headers)


def _show(found: KeyValue) -> dict[str, object]:
    written = round(found.written_at * 1000)
    return {
        "LockIndex": 0,
        "Key": found.key,
        "Flags": flags_of(found.content_type),
        "Value": b64encode(found.value).decode() if found.value else None,
        "CreateIndex": written,
        "ModifyIndex": written,
    }


def _fold(names: Sequence[str], prefix: str, separator: str) -> Sequence[str]:
    """Return names, each up to the first separator behind the prefix."""
    if not separator:
        return names
    ends = [(name, name.find(separator, len(prefix))) for name in names]
    return [name if end < 0 else name[: end + len(separator)] for name, end in ends]
