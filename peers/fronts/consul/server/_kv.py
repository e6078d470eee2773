"""Consul's key-value store, with the values of the mesh's own.

The index of an answer about one key is its `ModifyIndex`, since clients use either for `cas`.
With small indexes the two differ, and both work.

A key of the store cannot end with a slash, so the folder `a/` is stored as `a/.consul-folder`.
That is an ordinary key, so other interfaces and exports need no rule for folders.
"""

from base64 import b64encode
from collections.abc import Callable, Generator, Sequence
from functools import partial
from itertools import takewhile
from typing import NamedTuple
from zlib import crc32

from gossamer.peers.fronts.consul.codec import flags_of, shown_key, stored_key, value_type
from gossamer.peers.model import (
    KV_BATCH,
    RULE_KEYS,
    TEXT_TYPE,
    Changed,
    KeyValue,
    awaits_keys,
    names_drains,
    one_name,
)
from gossamer.peers.model.api import BoundedMap, Catalog, Expected, KeyListing
from gossamer.peers.system.http import (
    Answer,
    Headers,
    HttpError,
    JsonArray,
    Pending,
    Query,
    Request,
    Response,
    ResponseCache,
    current_caller,
    encode_json,
    encode_values,
    json_response,
)

from ._catalog import check_joined, show_index
from ._indexes import (
    MAX_ROUNDING,
    UNWRITTEN,
    Indexes,
    RoundedIndex,
    Version,
    modify_index,
    small_index,
    stamp_of,
)
from ._requests import Steps, in_slices, read_flag, read_query, read_wait

WHY_NO_LOCKS = (
    "In a partition, the mesh would give a lock to both sides: use a Kubernetes lease, etcd or a"
    " database"
)
_LOCKS = ("acquire", "release")
_FLAGS_MOST = (1 << 64) - 1
# A stored page must not act in a browser as if it were the peer's own.
_INERT: Headers = (
    (b"Content-Security-Policy", b"sandbox"),
    (b"X-Content-Type-Options", b"nosniff"),
)
# Bytes of values that are encoded in one slice, which takes 1 to 3 ms.
_SLICE_BYTES = 512 * 1024
# Lists are kept, since many clients ask for the same ones, and a change leaves most values alone.
_KEPT_BYTES = 16 * 1024 * 1024
_KEPT_CREATED = 4096
_INCOMPLETE = "No cluster leader: this peer has not received all keys yet"

DeleteUnseen = Callable[[str, str | None], object]
"""Deletes the earlier values under a prefix that arrive later, by an author; checks no rights."""


class _Values(NamedTuple):
    """The value that a request asks for, if the key has one."""

    values: Sequence[KeyValue]
    version: Version
    seen: int
    """The index of the store before they were read."""


class _ListQuery(NamedTuple):
    """The content of a list."""

    prefix: str
    names_only: bool
    separator: str
    reader: object
    """The scopes of the caller, for a list whose content depends on them."""


class _List(NamedTuple):
    """An encoded list; it has no array if no key has the prefix."""

    array: JsonArray | None
    version: Version
    seen: int
    """The index of the store before it was read."""

    @property
    def size(self) -> int:
        """The bytes that it takes."""
        return self.array.size if self.array else 0


class KvHandlers:
    """The handlers of requests for keys."""

    def __init__(
        self,
        catalog: Catalog,
        kv: KeyListing,
        delete_unseen: DeleteUnseen | None,
        *,
        small_indexes: bool,
    ) -> None:
        self._catalog = catalog
        self._kv = kv
        self._delete_unseen = delete_unseen
        self._shown_index = small_index if small_indexes else modify_index
        self._indexes = Indexes(lambda: catalog.condition().time)
        self._lists = ResponseCache[_ListQuery, _List](size=_KEPT_BYTES)
        # The `CreateIndex` by key and stamp; the history of a key is slow to read.
        self._created = BoundedMap[tuple[str, str], int](_KEPT_CREATED)

    def read(self, request: Request) -> Answer:
        """Return a value, or all that begin with the key; with `index`, after the next change."""
        query, key = read_query(request), request.parameters["key"]
        check_joined(self._catalog)
        is_list = read_flag(query, "recurse") or read_flag(query, "keys")
        if not key and not is_list:
            raise HttpError(400, "Missing key name", "key")
        given, wait = read_wait(query)
        if not is_list:
            selected = self._find(stored_key(key), given)
            if (index := self._indexes.at_once(selected.version, given)) is not None:
                return self._show_one(selected, query, index)
        answer = self._list if is_list else self._wait
        return Pending(partial(answer, key, query, given, wait), abandoned=True)

    def _find(self, name: str, given: int | None) -> _Values:
        seen, entry = self._kv.index, self._kv.get(name)
        if entry is not None:
            version = Version(modify_index(entry.stamp), small=small_index(entry.stamp))
            return _Values((entry,), version, seen)
        history = self._kv.history(name)
        if not history:
            return _Values((), Version(UNWRITTEN), seen)
        # A value that has expired has no deletion, and needs another index too, even if rounded.
        last, step = history[0], 1
        if isinstance(given, RoundedIndex) and not last.is_deleted:
            step += 2 * MAX_ROUNDING + 1
        return _Values((), Version(modify_index(last.stamp) + step), seen)

    async def _wait(self, key: str, query: Query, given: int | None, wait: float) -> Response:
        name = stored_key(key)

        async def read() -> _Values:
            return self._find(name, given)

        found, index = await self._indexes.wait(
            read, lambda known: self._kv.changed(name, known.seen, exact=True), given, wait
        )
        return self._show_one(found, query, index)

    def _show_one(self, found: _Values, query: Query, index: int) -> Response:
        headers = show_index(index)
        if not found.values:
            return _missing(self._catalog, headers)
        if read_flag(query, "raw"):
            return Response(200, found.values[0].value, TEXT_TYPE.encode(), (*headers, *_INERT))
        return json_response([self._show(found.values[0])], headers=headers)

    async def _list(self, prefix: str, query: Query, given: int | None, wait: float) -> Response:
        names_only = read_flag(query, "keys")
        separator = query.get("separator", "") if names_only else ""
        # Of traffic rules, each caller may see others.
        reader = current_caller().scopes if one_name(prefix).startswith(RULE_KEYS) else None
        question = _ListQuery(prefix, names_only, separator, reader)

        async def read() -> _List:
            seen = self._kv.index
            encode = partial(self._encode, question)
            return await self._lists.wait(question, lambda kept: kept.seen >= seen, encode)

        found, index = await self._indexes.wait(
            read, lambda known: self._kv.changed(prefix, known.seen), given, wait
        )
        headers = show_index(index)
        if found.array is None:
            return _missing(self._catalog, headers)
        if self._kv._lacks_stored_keys():
            raise HttpError(500, _INCOMPLETE)
        return Response(200, found.array.body, headers=headers)

    def _encode(self, question: _ListQuery) -> Generator[None, None, _List]:
        seen, prefix = self._kv.index, question.prefix
        stored = self._kv._stored(prefix)
        keys = {name: x for x in stored if (name := shown_key(x)) == x or _is_below(x, prefix)}
        stamps = "".join([stored[key].id + key for key in keys.values()])
        version = self._indexes.of_list(prefix, crc32(stamps.encode("utf-8", "replace")))
        names = sorted(keys)
        if not names:
            return _List(None, version, seen)
        if question.names_only:
            body = encode_json(_fold(names, prefix, question.separator))
            return _List(JsonArray(body, {}), version, seen)
        earlier = self._lists.last(question)
        array = yield from encode_values(
            ((keys[name], stored[keys[name]]) for name in names),
            self._show,
            earlier.array if earlier else None,
            slice_bytes=_SLICE_BYTES,
        )
        return _List(array, version, seen)

    def _show(self, entry: KeyValue) -> dict[str, object]:
        return {
            "LockIndex": 0,
            "Key": shown_key(entry.key),
            "Flags": flags_of(entry.content_type),
            "Value": b64encode(entry.value).decode() if entry.value else None,
            "CreateIndex": self._create_index(entry),
            "ModifyIndex": self._shown_index(entry.stamp),
        }

    def _create_index(self, entry: KeyValue) -> int:
        """Return the index of the earliest write that is kept since the key was last deleted."""
        if (index := self._created.get((entry.key, entry.stamp))) is not None:
            return index
        earlier = (write for write in self._kv.history(entry.key) if write.stamp < entry.stamp)
        living = takewhile(lambda write: not write.is_deleted, earlier)
        index = self._shown_index(min((write.stamp for write in living), default=entry.stamp))
        self._created.keep((entry.key, entry.stamp), index)
        return index

    def write(self, request: Request) -> Answer:
        """Write a value."""
        query, key = _read_change(request)
        kind = value_type(request.body, _read_number("flags", query.get("flags") or "0"))
        if "cas" in query:
            return self._change_if(key, request.body, _read_number("cas", query["cas"]), kind)
        self._kv.put(key, request.body, content_type=kind)
        return json_response(True)

    def delete(self, request: Request) -> Answer:
        """Delete a key, or all that begin with it."""
        query, key = _read_change(request)
        if "cas" not in query:
            return in_slices(lambda _: self._delete(query, key))(request)
        if read_flag(query, "recurse"):
            raise HttpError(400, "Conflicting flags: cas and recurse", "cas")
        return self._change_if(key, None, _read_number("cas", query["cas"]))

    def _change_if(
        self, key: str, value: bytes | None, index: int, kind: str | None = None
    ) -> Pending:
        """Write or delete a key if it has a `ModifyIndex`; 0 stands for no value."""
        expected = Expected(None, or_missing=True)
        if index:
            expected = Expected(
                lambda entry: index in (modify_index(entry.stamp), small_index(entry.stamp)),
                or_missing=value is None,  # for Consul, deleting a missing key always succeeds
                stamp=stamp_of(index, self._catalog.condition().time),
            )

        async def wait() -> Response:
            try:
                await self._kv.change_if(key, value, expected, content_type=kind)
            except Changed:
                return json_response(False)
            return json_response(True)

        return Pending(wait, abandoned=False, is_short=True)

    def _delete(self, query: Query, key: str) -> Steps:
        if not read_flag(query, "recurse"):
            self._kv.delete(key)
            return json_response(True)
        check_joined(self._catalog)  # else keys that it has not received yet would stay
        names = [each for each in self._kv.keys(key) if _is_below(each, key)]
        caller = current_caller()
        if names_drains(key):
            caller.require("operate")
        for name in names:  # a refusal must come before the first change
            found = self._kv.get(name) if name.startswith(RULE_KEYS) else None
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
            caller.record("delete_prefix", f"deleted the prefix {key}", key=key)
        return json_response(True)


def _read_number(name: str, text: str) -> int:
    if not (text.isascii() and text.isdigit() and len(text) <= 40 and int(text) <= _FLAGS_MOST):
        # A rounded index could match a later write too.
        advice = "; send all digits, or use --consul-small-indexes" if name == "cas" else ""
        raise HttpError(400, f"Invalid {name}: {text[:40]!r}{advice}", name)
    return int(text)


def _read_change(request: Request) -> tuple[Query, str]:
    query, key = read_query(request), request.parameters["key"]
    lock = next((each for each in _LOCKS if each in query), None)
    if lock is not None:
        raise HttpError(501, f"There is no {lock} here. {WHY_NO_LOCKS}", lock)
    return query, key if read_flag(query, "recurse") and request.method == "DELETE" else stored_key(
        key
    )


def _is_below(name: str, prefix: str) -> bool:
    """Whether a name below a prefix is there for Consul too: the prefix `a/.` lacks `a/`."""
    return name == shown_key(name) or one_name(shown_key(name)).startswith(one_name(prefix))


def _missing(catalog: Catalog, headers: Headers) -> Response:
    if awaits_keys(catalog.reasons_of(None)):
        raise HttpError(500, _INCOMPLETE)
    return Response(404, b"", b"text/plain; charset=utf-8", headers)


def _fold(names: Sequence[str], prefix: str, separator: str) -> Sequence[str]:
    """Return names, each up to the first separator behind the prefix, without repeats."""
    if not separator:
        return names
    ends = [(name, name.find(separator, len(prefix))) for name in names]
    folded = [name if end < 0 else name[: end + len(separator)] for name, end in ends]
    return list(dict.fromkeys(folded))
