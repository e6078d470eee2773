"""The key-value store under /v1/kv/, where values are sent unchanged, with their content type."""

import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from functools import partial, update_wrapper
from typing import Annotated

import trio

from gossamer.peers.model import (
    ALL_REGIONS,
    KV_BATCH,
    KV_KEY_BYTES,
    KV_VALUE_BYTES,
    RULE_KEYS,
    BadInput,
    Changed,
    Conflict,
    Effect,
    GossamerError,
    KeyValue,
    KeyValueJson,
    NotFound,
    Reason,
    TooLarge,
    Unavailable,
    has_effect,
    one_name,
    parts_headers,
    read_duration,
    read_region,
)
from gossamer.peers.model.api import Catalog, KeyListing, compose, expect_stamp
from gossamer.peers.system.http import (
    OWN_REGION,
    SECURING,
    Answer,
    Contract,
    Handler,
    Headers,
    HttpError,
    NamespaceNames,
    Parameter,
    Pending,
    Remedies,
    Request,
    Response,
    Route,
    Send,
    Streamed,
    current_caller,
    in_own_region,
    is_excluded,
    json_response,
    next_event,
    on_condition,
    read_flag,
    read_securing,
    required_tag,
    translating,
)
from gossamer.peers.system.process import GroupCommit

from ._bodies import KeyWrite, TogetherJson, WrittenJson, read_content_type, read_items
from ._json_cache import EncodedList, ListCache, ListQuery, encode_event

WHY = (
    "in a partition the mesh would give a lock to both sides; use a Kubernetes lease, etcd, Consul"
    " or a database"
)
ASKS_FOR_LOCK = frozenset({"acquire", "release", "session"})
"""Parameters by which clients of other stores request a lock."""


class NoLocks:
    """Explains to clients that request locks, sessions or elections why there are none."""

    name = "locks"
    prefixes = ("/v1/lock", "/v1/session", "/v1/election")
    skips_empty = False
    remedies = Remedies(unknown_path=WHY)

    def routes(self, catalog: Catalog) -> list[Route]:
        """Return none."""
        return []

    def refuse(self, error: HttpError) -> Response:
        """Return an error in the shape of the native interface."""
        return json_response({"error": str(error), "field": error.field}, error.status)


# In seconds, as in the native interface.
WAIT_MOST = 300.0
KEEP_ALIVE = 15.0
_WHOLE = re.compile(r"[0-9]{1,19}", re.ASCII)
_STATUSES: tuple[tuple[type[GossamerError], int], ...] = (
    (Changed, 412),
    (NotFound, 404),
    (Conflict, 409),
    (TooLarge, 413),
    (Unavailable, 503),
    (BadInput, 400),
)


# A stored page must not act in a browser as if it were the peer's own.
_INERT: Headers = (
    (b"Content-Security-Policy", b"sandbox"),
    (b"X-Content-Type-Options", b"nosniff"),
)


_READING = (
    Parameter("prefix", "Whether to list the keys that begin with the path.", bool),
    Parameter("recurse", "Whether to include keys with a further slash.", bool),
    Parameter("keys", "Whether to list the keys without their values.", bool),
    Parameter("details", "Whether to include who wrote the value, and when.", bool),
    Parameter("history", "Whether to list the last writes of the key, the latest first.", bool),
    Parameter(
        "conflicts", "Whether to list values below the path that lost to a concurrent write.", bool
    ),
    Parameter(
        "wait",
        "Maximum seconds to wait for a change.",
        Annotated[float, ("minimum", 0), ("maximum", WAIT_MOST)],
    ),
    Parameter(
        "index",
        "The X-Gossamer-Index of an earlier response: wait until the state differs from it.",
        Annotated[int, ("minimum", 0), ("maximum", 10**19 - 1)],
    ),
    Parameter(
        "region",
        "The region whose exported keys to read; with *, the nearest one that has a key. Cannot be"
        " combined with history, conflicts, wait or a stream.",
    ),
)
_NO_FLAGS = {parameter.name: False for parameter in _READING if parameter.kind is bool}
_ENDS = (
    Parameter("ttl", "TTL of the key: seconds, or a duration such as 5m.", float),
    Parameter("instance", "Delete the key when this instance (SERVICE/ID) is removed."),
)
_CAS = Parameter(
    "cas", "Only if the value has this stamp in the whole mesh; with 0, only if there is none."
)
_IF_MATCH = Parameter(
    "If-Match", "Only if the value at this peer matches one of these ETags, or *."
)
_IF_NONE_MATCH = Parameter("If-None-Match", "With *: only if the key has no value at this peer.")
_IF_NEWER = Parameter(
    "If-None-Match", "The ETag of a response that the client has: 304 if nothing changed."
)
_NO_INSTANCE = "There is no such instance."
_NO_DISK = "The mesh has no disk for its first key."
_NOTED = "the deletion is noted, and wins over an earlier write that has not arrived here"
_CHANGED = "The value has another stamp, or there is one already."


class KeyValueMount:
    """The key-value store of the mesh."""

    name = "kv"
    prefixes = ("/v1/kv",)
    skips_empty = False
    remedies = Remedies(
        unknown_path="keys are at /v1/kv/KEY",
        large_body=f"send less: a value or a batch may have at most {KV_VALUE_BYTES} bytes",
        body_bytes=KV_VALUE_BYTES,
    )

    def __init__(self, kv: KeyListing, group_commit: GroupCommit | None = None) -> None:
        """Without the peer's `group_commit`, each item of a batch has its own commit."""
        self._kv = kv
        self._group_commit = group_commit or GroupCommit(lambda: None)
        self._lists = ListCache(kv)

    def routes(self, catalog: Catalog) -> list[Route]:
        """Return the routes."""
        reading = Contract(
            query=_READING,
            headers=(_IF_NEWER,),
            answer=bytes,
            content_type="*/*",
            refusals={304: "The client has the value.", 404: "The key has no value."},
        )
        writing = Contract(
            query=(*_ENDS, _CAS, *SECURING, OWN_REGION),
            headers=(_IF_MATCH, _IF_NONE_MATCH),
            body=bytes,
            answer=KeyValueJson,
            statuses=(200, 201),
            refusals={404: _NO_INSTANCE, 409: _NO_DISK, 412: _CHANGED},
        )
        together = Contract(
            query=(*_ENDS, *SECURING, OWN_REGION),
            body=TogetherJson,
            answer=WrittenJson,
            refusals={404: _NO_INSTANCE, 409: _NO_DISK},
        )
        deleting = Contract(
            query=(_CAS, *SECURING, OWN_REGION),
            headers=(_IF_MATCH,),
            statuses=(204,),
            refusals={404: "The key has no value.", 412: _CHANGED},
        )
        read = on_condition(_with(catalog, self._read))
        delete = _changing(catalog, _with(catalog, self._delete))
        routes = [
            Route("GET", "/v1/kv", read, reading),
            Route("GET", "/v1/kv/{key...}", read, reading),
            Route("POST", "/v1/kv", _changing(catalog, self._write_all), together),
            Route("PUT", "/v1/kv/{key...}", _changing(catalog, self._write), writing),
            Route("DELETE", "/v1/kv/{key...}", delete, deleting),
        ]
        names = NamespaceNames(
            only_default="Keys have no namespaces; omit it, and begin your keys with it."
        )
        return [
            each._replace(
                handler=translating(each.handler, GossamerError, _as_http),
                scope=_scope,
                namespace=names,
            )
            for each in routes
        ]

    def refuse(self, error: HttpError) -> Response:
        """Return an error in the shape of the native interface."""
        sentence, field = compose(error), error.field
        if (error.status, field) == (413, "body"):
            field = "kv_value_bytes"
        if error.field in ASKS_FOR_LOCK:
            sentence = f"There is no {error.field} here: {WHY}."
        return json_response(
            {"error": sentence, "field": field}, error.status, parts_headers(sentence)
        )

    def _read(self, catalog: Catalog, request: Request) -> Answer:
        """Return the value of a key as it was written, or a list of keys and values as JSON.

        With `wait` and `index` it answers as soon as something has changed there.
        With `Accept: text/event-stream` it sends each value under the path whenever it changes.
        The present ones come first, and then an `id` without data.
        """
        query, path = request.arguments, request.parameters.get("key", "")
        is_stream = b"text/event-stream" in (request.header(b"accept") or b"")
        if not query and not is_stream:
            return self._answer(catalog, path, _NO_FLAGS)
        flags = {name: read_flag(query, name) for name in _NO_FLAGS}
        wait, index = _read_wait(query.get("wait", "0")), _read_index(query.get("index"))
        if "region" in query and (region := read_region(query["region"])) not in {
            None,
            catalog.region,
        }:
            if is_stream or wait or flags["history"] or flags["conflicts"]:
                raise HttpError(
                    400,
                    "From another region you can read only the current keys and values; for their"
                    " history, or to wait for changes, ask a peer of that region.",
                    "region",
                )
            return self._answer(catalog, path, flags, region)
        if is_stream:
            # Otherwise a proxy may hold the answer back until its end, which never comes.
            headers = ((b"Cache-Control", b"no-store"), (b"X-Accel-Buffering", b"no"))
            write = partial(self._send_changes, catalog, path)
            doubt = _doubt(catalog.condition().reasons)
            return Streamed(b"text/event-stream; charset=utf-8", write, (*headers, *doubt))
        exact = bool(path) and not any(flags[each] for each in flags.keys() - {"details"})
        if wait and index is None and exact and self._kv.get(path) is None:
            index = self._kv.index  # it waits until there is a value
        answer = partial(self._answer, catalog, path, flags)
        if not wait or index is None:
            return answer()

        async def poll() -> Response:
            with trio.move_on_after(wait):
                await self._kv.changed(path, index, exact=exact)
            found = answer()
            return await found.wait() if isinstance(found, Pending) else found

        return Pending(poll, abandoned=True)

    def _answer(
        self, catalog: Catalog, path: str, flags: Mapping[str, bool], region: str | None = None
    ) -> Response | Pending:
        doubt = _doubt(catalog.reasons_of(region))
        headers = (*_index(self._kv.index, region), *doubt)
        if flags["history"]:
            return _list(self._kv.history(path), headers)
        if flags["conflicts"]:
            return self._list(catalog, ListQuery(path, conflicts=True), doubt)
        if not path or flags["keys"] or flags["prefix"] or flags["recurse"]:
            return self._list(
                catalog,
                ListQuery(path, keys=flags["keys"], recurse=flags["recurse"], region=region),
                doubt,
            )
        value = self._kv.get(path, region=region)
        if flags["details"]:
            return _list([] if value is None else [value], headers)
        if value is None:
            raise _not_found(catalog, path, region, headers)
        headers = (*headers, *_stamp(value), *_INERT)
        return Response(200, value.value, value.content_type.encode("ascii"), headers)

    def _list(self, catalog: Catalog, question: ListQuery, doubt: Headers) -> Response | Pending:
        if one_name(question.path).startswith(RULE_KEYS):
            question = question._replace(reader=current_caller().scopes)

        async def wait() -> Response:
            found = await self._lists.wait(question)
            # The list may be of a later moment than the request.
            return respond(found, doubt or _doubt(catalog.reasons_of(question.region)))

        def respond(found: EncodedList, doubt: Headers) -> Response:
            return Response(
                200, found.body, headers=(*_index(found.index, question.region), *doubt)
            )

        found = self._lists.at_once(question)
        return Pending(wait, abandoned=True) if found is None else respond(found, doubt)

    def _write(self, request: Request) -> Answer:
        """Write the body as the value of a key, with its content type.

        Of two writes the later one wins, at whichever peers they were made. `If-Match` is checked
        at this peer alone, and is no lock. With `cas`, one peer of the mesh decides.
        """
        key = request.parameters["key"]
        before = self._kv.stamp(key)
        if "cas" in request.arguments:
            return self._change_if(request, request.body)
        written = self._kv.put(
            key,
            request.body,
            content_type=_content_type(request),
            ttl=_read_ttl(request.arguments.get("ttl")),
            instance=request.arguments.get("instance"),
            stamp=_wanted(request, before),
        )
        return json_response(written.to_json(), 200 if before else 201, headers=_stamp(written))

    def _write_all(self, request: Request) -> Answer:
        """Write up to 64 keys. Readers see all `values` or none, even after a crash, but it is no
        transaction: a concurrent write can win for single keys. null deletes a key.

        `items` are separate writes, made in order until one is refused.
        """
        for batch in request.fields.values():
            if isinstance(batch, dict | list) and len(batch) > KV_BATCH:  # before each key's scope
                raise HttpError(
                    413,
                    f"you can write at most {KV_BATCH} keys together, and these are {len(batch)}:"
                    " write them in several calls",
                    "kv_batch",
                )
        if request.fields.get("items") is not None:
            return Pending(partial(self._write_items, request), abandoned=False)
        values = request.fields.get("values")
        if not isinstance(values, dict) or not all(
            value is None or isinstance(value, str) for value in values.values()
        ):
            raise HttpError(400, "values must be an object of keys with text or null.", "values")
        written = self._kv.put_all(
            values,
            ttl=_read_ttl(request.arguments.get("ttl")),
            instance=request.arguments.get("instance"),
        )
        return _list(written, ())

    async def _write_items(self, request: Request) -> Response:
        """Write keys as single requests would, so that no commit marker uses up capacity."""
        if request.fields.get("values") is not None:
            raise HttpError(400, "Give either values or items, not both.", "items")
        ttl = _read_ttl(request.arguments.get("ttl"))
        result: WrittenJson = {"items": []}

        def write(items: Sequence[KeyWrite]) -> bool:
            try:
                for item in items:
                    value = self._kv.put(
                        item.key,
                        item.value,
                        content_type=item.content_type,
                        ttl=ttl if item.ttl is None else item.ttl,
                        instance=request.arguments.get("instance"),
                    )
                    result["items"].append(value.to_json())
            except (GossamerError, HttpError) as error:
                if not result["items"]:
                    raise
                # An error status would tell clients that nothing has changed.
                result["refused"] = str(error)
                return False
            return True

        await self._group_commit.handle_in_groups(write, read_items(request.fields["items"]))
        return json_response(result)

    def _delete(self, catalog: Catalog, request: Request) -> Answer:
        """Delete a key."""
        if "cas" in request.arguments:
            return self._change_if(request, None)
        key = request.parameters["key"]
        if self._kv.delete(key, stamp=_wanted(request, self._kv.stamp(key))):
            return Response(204)
        # This deletion counts too. It goes to the disk, but to no other peer.
        on_disk = catalog.securing(durable=read_securing(request)[0], replicas=0)
        missing = _missing(key, remedy=_NOTED)
        if on_disk is None:
            raise missing

        async def refuse() -> Response:
            await on_disk()
            raise missing

        return Pending(refuse, abandoned=True, is_short=True)

    def _change_if(self, request: Request, value: bytes | None) -> Pending:
        key, query = request.parameters["key"], request.arguments
        if request.header(b"if-match") or request.header(b"if-none-match"):
            raise HttpError(400, "Give either cas or a header If-Match, not both.", "cas")
        expected = expect_stamp(query["cas"].strip('"'))  # `ETag` has the stamp in quotes
        change = partial(self._kv.change_if, key, value, expected)
        if value is not None:
            ttl, instance = _read_ttl(query.get("ttl")), query.get("instance")
            change = partial(
                change, content_type=_content_type(request), ttl=ttl, instance=instance
            )

        async def wait() -> Response:
            written = await change()
            if written is None:
                raise _missing(key)
            if value is None:
                return Response(204)
            status = 201 if expected.or_missing else 200
            return json_response(written.to_json(), status, headers=_stamp(written))

        return Pending(wait, abandoned=False, is_short=True)

    async def _send_changes(self, catalog: Catalog, prefix: str, send: Send) -> None:
        is_marked = False

        def still() -> bytes:
            # An id without data is not an event. It marks that the client has all present values,
            # and so can tell deleted keys if it followed another peer before.
            nonlocal is_marked
            is_marked = _has_all(catalog)
            return b"id: %d\n\n" % self._kv.index if is_marked else b": still here\n\n"

        async def send_present() -> None:
            while (found := watch.take()) is not None:
                await send(encode_event(found))
            await send(still())

        with closing(self._kv.watch(prefix)) as watch:
            await send_present()
            while (found := await next_event(watch, KEEP_ALIVE, send, still)) is not None:
                await send(encode_event(found))
                if not is_marked and _has_all(catalog):
                    await send_present()


def _has_all(catalog: Catalog) -> bool:
    """Return whether this peer shows all keys that it is about to get."""
    found = catalog.condition()
    return found.answers and not has_effect(found.reasons, Effect.KEYS_INCOMPLETE)


def _scope(request: Request) -> tuple[str, str]:
    """Return the scope that a `GET` needs, for all keys that the answer may contain."""
    return "kv", f"read:{request.parameters.get('key', '')}"


def _with(catalog: Catalog, handle: Callable[[Catalog, Request], Answer]) -> Handler:
    """Return a handler with the docstring of `handle`, which describes it to tools."""
    return update_wrapper(partial(handle, catalog), handle)


def _changing(catalog: Catalog, handle: Handler) -> Handler:
    return in_own_region(handle, lambda: catalog.region)


def _as_http(error: GossamerError) -> HttpError:
    status = next((code for kind, code in _STATUSES if isinstance(error, kind)), 500)
    return HttpError(status, compose(error), error.field)


def _list(found: Sequence[KeyValue], headers: Headers) -> Response:
    return json_response({"items": [each.to_json() for each in found]}, headers=headers)


def _index(index: int, region: str | None) -> Headers:
    if region is not None:
        return ()  # the index counts only the changes of the own region
    return ((b"X-Gossamer-Index", b"%d" % index),)


def _doubt(reasons: Sequence[Reason]) -> Headers:
    """Return the header with the reasons why this peer may lack the latest values."""
    if not reasons:
        return ()
    return ((b"X-Gossamer-Reasons", ", ".join(each.code for each in reasons).encode()),)


def _stamp(value: KeyValue) -> Headers:
    return ((b"ETag", b'"%b"' % value.stamp.encode()),)


def _not_found(catalog: Catalog, key: str, region: str | None, headers: Headers) -> HttpError:
    reasons = catalog.reasons_of(region)
    if not catalog.condition().answers:
        why = "This peer has not joined its mesh yet, and may lack the key: ask again."
    elif region is not None:
        return _missing_in(region, reasons, headers)
    elif has_effect(reasons, Effect.KEYS_INCOMPLETE):
        why = "This peer has not received all keys yet, and may lack this one: ask again."
    else:
        return _missing(key, headers)
    return HttpError(404, why, "key", headers)


def _missing(
    key: str, headers: Headers = (), remedy: str = "write one, or list the keys"
) -> HttpError:
    shown = key if len(key.encode("utf-8", "replace")) <= KV_KEY_BYTES else f"{key[:77]}..."
    return HttpError(404, f"The key {shown!r} has no value: {remedy}.", "key", headers)


def _missing_in(region: str, reasons: Sequence[Reason], headers: Headers) -> HttpError:
    for each in reasons:
        if each.code == "region-unknown":
            return HttpError(404, each.text, "region", headers)
    where = "any region" if region == ALL_REGIONS else f"region {region}"
    why = "; ".join(each.text for each in reasons if each.code == "region-partial") or (
        "a region shows only the keys that its bridges name with --export-keys"
    )
    return HttpError(404, f"This key has no value in {where}; {why}.", "key", headers)


def _wanted(request: Request, present: str) -> str | None:
    """Return the stamp that the value must have, empty for none; None if any will do."""
    if is_excluded(request, present, "stamp"):
        return ""
    required = required_tag(request, present, "stamp")
    # The store must also check `If-None-Match: *` for a missing key, which may be on its way.
    return "" if required is None and is_excluded(request, "any stamp", "stamp") else required


def _content_type(request: Request) -> str | None:
    given = request.header(b"content-type") or b""
    return read_content_type(given.decode("latin-1"), request.body)


def _read_ttl(given: str | None) -> float | None:
    if given is None:
        return None
    ttl = read_duration(given)
    if not isinstance(ttl, float):
        raise HttpError(400, "ttl must be a number of seconds, or a time such as 5m.", "ttl")
    return ttl


def _read_wait(given: str) -> float:
    wait = read_duration(given)
    if not isinstance(wait, float) or not 0 <= wait <= WAIT_MOST:
        raise HttpError(400, f"wait must be a number of seconds from 0 to {WAIT_MOST:g}.", "wait")
    return wait


def _read_index(given: str | None) -> int | None:
    if given is None:
        return None
    if not _WHOLE.fullmatch(given):
        raise HttpError(400, "index must be the number from X-Gossamer-Index.", "index")
    return int(given)
