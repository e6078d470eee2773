"""`attach`: the methods of a peer in a thread, for a program beside a peer of another process."""

import atexit
import os
import random
import socket
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import fields as fields_of, replace
from datetime import datetime
from functools import partial, wraps
from ipaddress import ip_address
from json import loads
from time import monotonic, time
from typing import TYPE_CHECKING, Any, Concatenate, NoReturn, ParamSpec, Self, TypeVar, Unpack, cast

from gossamer.gossip import set_module
from gossamer.peers.model import (
    KV_KEY_BYTES,
    UNNAMED,
    BadInput,
    Conflict,
    EventFields,
    EventFilter,
    Filter,
    FilterFields,
    GossamerError,
    HistoryEvent,
    Instance,
    KeyTuple,
    KeyValue,
    KnownStatus,
    Lookup,
    MemberTuple,
    NoInstanceError,
    NotFound,
    Reason,
    Registration,
    RegistrationFields,
    Sample,
    ServiceFields,
    ServiceTuple,
    Traffic,
    Unavailable,
    WaitTimeout,
    check_grace,
    check_namespace,
    check_subject,
    check_whole,
    full_name,
    one_name,
)
from gossamer.peers.model.api import Condition
from gossamer.peers.system.inputs import Credentials, EventStreamParser, Json, clean_token, routes

from . import _kv_requests as key_questions, _requests as questions
from ._attachment import AttachedWatch, Attachment, seconds, stopped
from ._blocking_http import ConnectionSettings, why
from ._failover import AccessDenied, NoAnswer, PeerFailover, Unreachable, refusal
from ._leases import TTL, Lease, read_plan, registration, running_loop
from ._peer_connection import EarlierRelease, log
from ._replica import Topic, lasting
from ._requests import ApiRequest

if TYPE_CHECKING:
    from collections.abc import Iterable

    from gossamer.peers.balancing.policies import Chooser, Policy, PolicyName
    from gossamer.peers.model.api import DeregisterFields

    StrPath = str | os.PathLike[str]

Given = ParamSpec("Given")
Result = TypeVar("Result")

# In seconds: between two looks at an instance that drains, and the silence of a stream of events.
_DRAIN_POLL = 0.05
_EVENTS_SILENCE = 60.0
# The most instances that a line of the log names.
_NAMED = 5


def _asks(
    describe: Callable[Given, ApiRequest[Result]],
) -> Callable[Concatenate[Any, Given], Result]:
    """Return a method that sends a request, as that of a `Client` does."""

    def ask(self: Any, /, *args: Given.args, **kwargs: Given.kwargs) -> Result:
        attachment: Attachment = self._attachment
        return attachment.ask(describe(*args, **kwargs))

    ask.__name__ = ask.__qualname__ = describe.__name__
    ask.__doc__ = f"Ask the peer, as `{describe.__name__}` of a `Client` does."
    return ask


def _in_namespace(describe: Callable[..., ApiRequest[Result]]) -> Callable[..., ApiRequest[Result]]:
    @wraps(describe)
    def named(service: str, *args: Any, namespace: str | None = None, **more: Any) -> Any:
        return describe(full_name(service, namespace), *args, **more)

    return named


def _for_members(name: str, remedy: str) -> property:
    """Return an attribute that only a member has; `hasattr` says no, and the error says why."""

    def refuse(_: object) -> NoReturn:
        raise AttributeError(
            f"an attached program is no member of the mesh, so it has no {name}: {remedy}"
        )

    return property(refuse)


def _securing(durable: bool | None, replicas: int | None) -> ApiRequest[tuple[str, ...]]:
    """Return the request that secures all earlier changes; its result names who has them."""
    return ApiRequest(
        routes.batch(routes.securing(durable, replicas)),
        body={"operations": []},
        is_repeatable=False,  # the next peer cannot answer for the changes at this one
        read=lambda reply: tuple(reply.document.get("holders", ())),
    )


def _is_name(text: object) -> bool:
    """Whether a peer could be asked for it; others have no value, as in an embedded peer."""
    return isinstance(text, str) and len(text) <= KV_KEY_BYTES and text.isprintable()


class _KeyValueMethods:
    def __init__(self, attachment: Attachment) -> None:
        self._attachment = attachment
        self._replica = attachment.replica

    @property
    def reasons(self) -> tuple[Reason, ...]:
        """Why values may be out of date or missing; each value has them too."""
        doubt = self._replica.doubt
        return self._replica.reasons if doubt is None else (*self._replica.reasons, doubt)

    @property
    def degraded(self) -> bool:
        """Whether there is a reason to doubt what is read here."""
        return bool(self.reasons)

    @property
    def index(self) -> int:
        """The index of the keys that this program follows, which grows with each change."""
        return self._replica.key_index

    def _differs(self, prefix: str, index: int, exact: bool) -> Callable[[], bool]:
        check_whole("index", index, 0, 2**63)
        name = _prefix(prefix).removeprefix("prefix:")

        def differs() -> bool:
            self._attachment.topic(f"{'key' if exact else 'prefix'}:{name}", wait=False)
            return self._replica.changed_since(name, index, exact=exact)

        return differs

    def get(self, key: str) -> KeyValue | None:
        """Return the value of a key; None if it has none.

        Raises `Unavailable` if no peer has ever said whether it has one.
        """
        if not _is_name(key):
            return None
        key = one_name(key)
        topic = self._attachment.topic(f"key:{key}")
        if not topic.is_known:
            reason = "" if topic.doubt is None else topic.doubt.text
            raise Unavailable(f"it is not known whether {key!r} has a value: {reason}")
        found = self._state(topic, key)
        return None if found.is_deleted else found

    def stamp(self, key: str) -> str:
        """Return the stamp of a key's value; empty if it has none."""
        found = self.get(key)
        return "" if found is None else found.stamp

    def items(self, prefix: str = "") -> KeyTuple[KeyValue]:
        """Return the values of all keys that begin with a prefix, in the order of the keys."""
        topic = self._attachment.topic(_prefix(prefix))
        with self._replica.lock:
            values = [self._state(topic, key) for key in sorted(topic.keys)]
            return KeyTuple(values, self._replica.reasons_of(topic))

    def each(self, prefix: str = "") -> Iterator[KeyValue]:
        """Yield the values that `items` returns."""
        return iter(self.items(prefix))

    def keys(self, prefix: str = "") -> KeyTuple[str]:
        """Return the keys that begin with a prefix, in order."""
        found = self.items(prefix)
        return KeyTuple([each.key for each in found], found.reasons)

    def watch(self, prefix: str = "") -> AttachedWatch[KeyValue]:
        """Return an iterator of the values under a prefix: the present ones, then each change."""
        return AttachedWatch(self._attachment, _prefix(prefix), self._state)

    def _state(self, topic: Topic, key: str) -> KeyValue:
        found, reasons = topic.keys.get(key), self._replica.reasons_of(topic)
        found = found or KeyValue.deleted(key)
        return replace(found, reasons=reasons) if reasons else found

    def each_conflict(self, prefix: str = "") -> Iterator[KeyValue]:
        """Yield the values that `conflicts` returns."""
        return iter(self.conflicts(prefix))

    history = _asks(key_questions.history)
    conflicts = _asks(key_questions.conflicts)
    put = _asks(key_questions.put)
    put_all = _asks(key_questions.put_all)
    delete = _asks(key_questions.delete)


class AttachedKeyValues(_KeyValueMethods):
    """The key-value store: reads follow their key or prefix, and then come from memory."""

    def changed(
        self, prefix: str, index: int, *, exact: bool = False, timeout: float | None = None
    ) -> int:
        """Return the index as soon as a value under a prefix has changed after `index`.

        With `exact`, wait for that key alone. The first values of a prefix count as changes.
        """
        is_in_time = self._attachment.wait(self._differs(prefix, index, exact), seconds(timeout))
        _after(self._attachment, is_in_time, timeout, f"{prefix!r} has not changed")
        return self.index


class _AwaitedKeyValues(_KeyValueMethods):
    async def changed(
        self,
        prefix: str,
        index: int,
        *,
        exact: bool = False,
        timeout: float | None = None,  # noqa: ASYNC109
    ) -> int:
        """As `AttachedKeyValues.changed`."""
        differs = self._differs(prefix, index, exact)
        is_in_time = await self._attachment.wait_async(differs, seconds(timeout))
        _after(self._attachment, is_in_time, timeout, f"{prefix!r} has not changed")
        return self.index


def _prefix(prefix: str) -> str:
    if not _is_name(prefix):
        raise BadInput("prefix", "prefix must be the beginning of a key, such as app/")
    return f"prefix:{one_name(prefix)}"


class AttachedMethods:
    """The methods of an attached program that are the same in threads and on event loops."""

    def __init__(self, attachment: Attachment) -> None:
        self._attachment = attachment
        self._replica = replica = attachment.replica
        self._up, self._every, self._rules = replica.up, replica.every, replica.rules
        self._chooser: Chooser | None = None
        self._lists: dict[object, Any] = {}

    address = _for_members("address", "info().address is that of its peer")
    addresses = _for_members("addresses", "info().addresses has those of its peer")
    http_address = _for_members("http_address", "info().http_address is that of its peer")
    config = _for_members("config", "info() has the cluster, zone and profile of its peer")
    metrics = _for_members("metrics", "use statistics(), or /metrics of its peer")
    keys = _for_members("encryption keys", "use the command gossamer keys; kv.keys() lists values")
    reload = _for_members("files to reload", "send SIGHUP to its peer")

    @property
    def name(self) -> str:
        """A name for this process, which is no member of the mesh."""
        return f"{socket.gethostname()}-{os.getpid()}"

    @property
    def attached_to(self) -> str | None:
        """The name of the peer that this program uses now; None while it has none."""
        return None if self._attachment.is_closed else self._attachment.link.peer

    @property
    def is_running(self) -> bool:
        """Whether it was not closed; it may be without a peer."""
        return not self._attachment.is_closed

    # For the keeper of a web server, which attaches in the same way.
    def _how_attached(self) -> tuple[Callable[..., Any], Json]:
        return attach, self._attachment.arguments

    # From memory

    def condition(self) -> Condition:
        """Return the state of this program: `joined` while it has a peer, with that one's reasons.

        `time` is this host's. `info` has the peer's own `conflict` and `failing`.
        """
        self._attachment.wait(self._is_joined, 0)  # a forked process connects now
        doubt, reasons = self._replica.doubt, self._replica.reasons
        return Condition(
            joined=doubt is None,
            isolated=any(each.code == "isolated" for each in reasons),
            reasons=reasons if doubt is None else (*reasons, doubt),
            leaving=not self.is_running,
            conflict=None,
            time=time(),
        )

    def lookup(self, service: str, *, all: bool = False, **filters: Unpack[FilterFields]) -> Lookup:
        """Return the instances of a service that are `UP`, as `Peer.lookup` does.

        The first lookup of a service waits for the peer; without an answer it is empty and
        `degraded`. Raises `BadInput` for a filter, and `AccessDenied`.
        """
        if not filters:
            found = (self._every if all else self._up).get(service)
            if found is not None:
                return found
        service = full_name(service, filters.pop("namespace", None))
        wanted = Filter.read(**filters) if filters else None
        found = (self._every if all else self._up).get(service)
        if found is None:
            if not _is_name(service) or service[-1:] in {"", "/"}:
                return Lookup(service)
            topic = self._attachment.topic(f"service:{one_name(service)}")
            found = self._replica.lookup(topic, topic.name, all=all)
        if wanted is None:
            return found
        return Lookup(
            found.service,
            wanted.select(found[:]),
            reasons=found.reasons,
            index=found.index,
            filter=wanted,
            meant=found.meant,
        )

    def choose(
        self,
        service: str,
        policy: "PolicyName | Policy" = "weighted",
        **filters: Unpack[FilterFields],
    ) -> Instance:
        """Return one instance that is `UP`, as `Peer.choose` does; raises `NoInstanceError`."""
        if filters:
            filters.pop("all", None)  # type: ignore[typeddict-item]
        found = self.lookup(service, **filters) if filters else self.lookup(service)
        if self._chooser is None:
            from gossamer.peers.balancing.policies import Chooser

            # The generator of the module is seeded anew after a fork.
            self._chooser = Chooser(cast("random.Random", random))
        try:
            return self._chooser.choose(found, policy)
        except NoInstanceError as error:
            if (doubt := self._replica.doubt) is None:
                raise
            raise NoInstanceError(f"{error}; {doubt.text}", field=error.field) from None

    def knows(self, service: str, *, namespace: str | None = None) -> bool:
        """Return whether a service has an instance, of any status; it is followed from then on."""
        return bool(self.lookup(service, all=True, namespace=namespace))

    # For balancers, which try hundreds of similar names for an unknown one.
    def _knows_already(self, service: str) -> bool:
        return bool(self._every.get(service))

    def traffic(self, service: str) -> Traffic | None:
        """Return the traffic rules of a service; None if it never had any."""
        if service not in self._rules:
            service = self.lookup(service).service
        return self._rules.get(service)

    def index(self, service: str) -> int:
        """Return the index of a service in this program, which grows with every change."""
        return self.lookup(service).index

    def watch(
        self, service: str | None = None, *, namespace: str | None = None
    ) -> AttachedWatch[Lookup]:
        """Return an iterator of lookups of a service, or of each service of a namespace.

        Without a service, this program keeps the whole namespace in its memory.
        """
        name = full_name(service or "", namespace)
        if name and not name.endswith("/"):
            text = "service:" + check_subject(name, "id")[0]
        else:
            text = "namespace:" + (name[:-1] if name in {"", "*/"} else check_namespace(name[:-1]))
        return AttachedWatch(self._attachment, text, partial(self._replica.lookup, all=False))

    # Requests

    def services(self, namespace: str | None = None) -> ServiceTuple:
        """Ask the peer for the services of a namespace; without a peer, return the last list."""
        return self._list(questions.services(namespace), namespace or "")

    def members(self) -> MemberTuple:
        """Ask the peer for all members; without a peer, return the last list."""
        return self._list(questions.members(), None)

    def _list(self, question: ApiRequest[Result], key: str | None) -> Result:
        try:
            found: Any = self._attachment.ask(question)
        except Unavailable as error:
            if (last := self._lists.get(key)) is None:
                raise
            found = type(last)(last, (*lasting(last.reasons), Reason("detached", str(error))))
        else:
            if len(self._lists) > 16:
                self._lists.clear()
            self._lists[key] = found
        return found  # type: ignore[no-any-return]

    find = _asks(_in_namespace(questions.find))
    heartbeat = _asks(_in_namespace(questions.heartbeat))
    clear_status = _asks(_in_namespace(questions.clear_status))
    set_status = _asks(_in_namespace(questions.set_status))
    report_check = _asks(questions.report_check)
    check_runs = _asks(questions.check_runs)
    info = _asks(questions.info)
    events = _asks(questions.events)
    accept_loss = _asks(questions.accept_loss)
    forget = _asks(questions.forget)
    begin_maintenance = _asks(questions.begin_maintenance)
    end_maintenance = _asks(questions.end_maintenance)
    join = _asks(questions.join)
    part = _asks(questions.part)

    def statistics(self) -> dict[str, int]:
        """Ask the peer for its counters."""
        return dict(self.info().counters)

    def convergence(self) -> tuple[Sample, ...]:
        """Ask the peer how well the mesh agreed in the last hour, as `Peer.convergence` says."""
        found = self._attachment.ask(ApiRequest(routes.CONVERGENCE, read=lambda r: r.document))
        known = {each.name for each in fields_of(Sample)}
        for each in found["samples"]:
            each["at"] = datetime.fromisoformat(each["at"]).timestamp()
        return tuple(Sample(**{name: each[name] for name in known}) for each in found["samples"])

    def watch_events(
        self, *, since: str | None = None, last: int | None = None, **filters: Unpack[EventFields]
    ) -> Iterator[HistoryEvent]:
        """Yield the events that `events` returns, and then each new one, over a second connection.

        It blocks. At the next peer it goes on after an event of the kind `missed`.
        Raises `Unreachable` if there is no peer.
        """
        wanted = EventFilter.read(**filters)
        headers = {"Accept": "text/event-stream"}
        question = ApiRequest(
            questions.events_line(since, last, wanted), headers=headers, read=bool
        )
        while self.is_running:
            with closing(self._attachment.connect(_EVENTS_SILENCE)) as connection:
                events, rest = EventStreamParser(), b""
                try:
                    connection.send(question)
                    if (status := connection.read_head()) != 200:
                        raise refusal(status, connection.read_reply().document)
                except (OSError, ValueError) as error:
                    raise Unreachable(f"the peer does not answer ({why(error)})") from None
                with suppress(OSError):
                    for piece in connection.pieces():
                        *lines, rest = (rest + piece).split(b"\n")
                        for data in filter(None, map(events.feed, map(bytes.decode, lines))):
                            headers["Last-Event-ID"] = events.id
                            event = HistoryEvent.from_json(loads(data))
                            if event.kind == "missed" or wanted.fits(event):
                                yield event
                        if self._attachment.is_closed:
                            return
            # Until the link has noticed too, and has the next peer.
            self._attachment.wait(bool, 0.5)

    # Registrations

    def register(self, service: str, **fields: Unpack[ServiceFields]) -> Instance:
        """Register an instance, as `Peer.register` does, and renew it until the program ends.

        If the program is killed, the instance ends after its `ttl`, 10 s by default.
        `check` runs in this program, and `checks` at the peer.
        If the program has had no peer yet, the first call waits for one, up to its `timeout`.
        Raises what `Client.register` raises.
        """
        return self.register_or_replace(service, **fields)[0]

    def register_or_replace(
        self,
        service: str | Registration = "",
        *,
        wanted: Registration | None = None,
        **fields: Unpack[ServiceFields],
    ) -> tuple[Instance, bool]:
        """As `register`, or with one `Registration`; return also whether the instance is new."""
        service = service if wanted is None else wanted
        given: Json = dict(fields)
        is_change = isinstance(service, Registration) and service.is_change
        if isinstance(service, Registration):
            if given:
                raise TypeError(f"a Registration has all fields: put {', '.join(given)} into it")
            given = {each.name: getattr(service, each.name) for each in fields_of(service)}
            known = {*RegistrationFields.__annotations__, "ip", "foreign"}
            given = {name: v for name, v in given.items() if name in known and v is not None}
            service = service.service
        plan = read_plan(given)
        # They are kept for the next peer, and the caller may change its own.
        for name, value in given.items():
            if isinstance(value, Mapping):
                given[name] = dict(value)
            elif name in {"tags", "checks"} and hasattr(value, "__iter__"):
                given[name] = value if isinstance(value, str) else list(value)
        self._attachment.await_first_peer()
        leases, link = self._attachment.begin_leases(), self._attachment.link
        with leases.lock:
            earlier = None
            if is_change:
                present = self.find(service, given.get("id"), namespace=given.get("namespace"))
                given["owner"] = present.owner
                earlier = leases.own.get((present.service, present.id))
            else:
                self._complete(given, has_check=plan is not None)
            instance, is_new = self._attachment.ask(registration(service, given))
            if instance.permanent or instance.ttl is None:
                leases.end(instance.service, instance.id)
            elif earlier is not None:
                kept = {**earlier.fields, **given, "service": earlier.fields["service"]}
                leases.keep(Lease(instance, kept, earlier.life), None, is_change=True)
            elif not is_change:
                lease = Lease(instance, {**given, "service": service}, link.life)
                leases.keep(lease, plan, is_change=False)
        return instance, is_new

    def _complete(self, given: Json, *, has_check: bool) -> None:
        """Add the lease, the address at which the peer sees this host, and the program's check."""
        if given.get("ttl") is None and not given.get("permanent"):
            given["ttl"] = TTL
        if given.get("address") is None:
            link = self._attachment.link
            if link.peer is None:
                self._attachment.ask(ApiRequest(routes.LIVE, read=bool))
            # Over loopback, the peer's own address is this host's too.
            if not ip_address(link.local_host).is_loopback:
                given["address"] = link.local_host
        if has_check and isinstance(given.get("checks") or [], list):
            within = 2 * given["ttl"] if isinstance(given["ttl"], int | float) else TTL
            reported = {"name": UNNAMED, "ttl": min(within, 86_400.0)}
            given["checks"] = [*(given.get("checks") or ()), reported]

    def report(
        self,
        service: str,
        id: str,
        status: KnownStatus,
        *,
        output: str | None = None,
        namespace: str | None = None,
    ) -> Instance:
        """Set the service's own status, as `Peer.report` does; the next peer gets it too."""
        question = questions.report(full_name(service, namespace), id, status, output=output)
        leases = self._attachment.begin_leases()
        with leases.lock:
            instance = self._attachment.ask(question)
            if (lease := leases.own.get((instance.service, instance.id))) is not None:
                lease.fields["status"] = status
        return instance

    def deregister(self, service: str, id: str, **fields: "Unpack[DeregisterFields]") -> Instance:
        """Deregister an instance of any owner, as `Peer.deregister` does.

        After `NotFound` and `NoAnswer` too, this program no longer renews it.
        """
        question = questions.deregister(service, id, **fields)
        subject = check_subject(full_name(service, fields.get("namespace")), id)
        leases = self._attachment.begin_leases()
        with leases.lock:
            try:
                instance = self._attachment.ask(question)
            except (NotFound, NoAnswer):
                if fields.get("stamp") is None:
                    leases.end(*subject)
                raise
            leases.end(*subject)
        return instance

    def _end_all(self, drain: float | None) -> Sequence[Instance]:
        """Deregister the instances of this program; return those that a peer has answered for."""
        leases = self._attachment.leases
        if leases is None or not self.is_running:
            return ()
        link, ended = self._attachment.link, []
        own = leases.end_all()
        asked = (questions.deregister(e.service, e.id, owner=e.owner, drain=drain) for e in own)
        jobs = [link.submit(each, self._attachment.access.timeout) for each in asked]
        left: list[str] = []
        cause = ""
        for each, job in zip(own, jobs, strict=True):
            try:
                ended.append(link.finish(job))
            except NotFound:
                pass
            except GossamerError as error:
                left.append(f"{each.id} of {each.service}")
                cause = cause or str(error)
        if left:
            more = f" and {len(left) - _NAMED} more" if len(left) > _NAMED else ""
            names = ", ".join(left[:_NAMED]) + more
            log.warning("cannot deregister %s; each stays until its lease ends: %s", names, cause)
        return ended

    def _close(self) -> None:
        try:
            self._end_all(None)
        finally:
            self._attachment.close()

    def request_leave(self) -> None:
        """Begin to `leave`; `left` returns when that is done. The peer runs on."""
        if self._attachment.leaving is None:
            thread = threading.Thread(target=self._close, name="gossamer leaves")
            thread.start()
            self._attachment.leaving = thread

    def abort(self) -> None:
        """End the connection without deregistering: instances stay until their leases end."""
        self._attachment.close()

    crash = abort

    # Waiting: the conditions, which threads block for and event loops await

    def _secure(
        self, durable: bool | None, replicas: int | None, timeout: float | None
    ) -> tuple[str, ...]:
        return self._attachment.ask_aside(_securing(durable, replicas), seconds(timeout))

    def _replicate(self, instance: Instance, peers: int, ends: float) -> tuple[str, ...]:
        """Ask once who has an instance; the result is empty while they are too few."""
        check_whole("peers", peers, 1, 100)
        if instance.owner != self._attachment.connected().peer:
            raise Conflict(
                f"instance {instance.id!r} is owned by {instance.owner}: ask that peer", field="id"
            )
        try:
            return self._secure(False, peers, max(ends - monotonic(), 0))
        except Unavailable as error:
            if error.field != "replicas":
                raise
        return ()

    def _drain(self, grace: float, timeout: float | None) -> None:
        grace, limit = check_grace("grace", grace), seconds(timeout)
        began = monotonic()
        draining = list(self._end_all(grace))
        while draining and monotonic() < began + grace:
            if monotonic() > began + limit:
                raise WaitTimeout(f"this program has not drained after {limit:g} s: wait longer")
            last = draining[-1]
            try:
                # Another process may have registered it again.
                if self.find(last.service, last.id, owner=last.owner).status == "UP":
                    draining.pop()
                else:
                    threading.Event().wait(_DRAIN_POLL)
            except GossamerError:
                draining.pop()

    def _is_joined(self) -> bool:
        leases = self._attachment.leases
        return self._replica.doubt is None and (leases is None or leases.are_registered)

    def _enough(self, service: str, count: int) -> Callable[[], bool]:
        check_whole("count", count, 0, 2**63)
        name = check_subject(service, "id")[0]

        def is_enough() -> bool:
            topic = self._attachment.topic(f"service:{name}", wait=False)
            return topic.is_known and len(self._replica.lookup(topic, name, all=False)) >= count

        return is_enough

    def _differs(self, service: str, index: int) -> Callable[[], bool]:
        name = check_subject(service, "id")[0]

        def differs() -> bool:
            topic = self._attachment.topic(f"service:{name}", wait=False)
            return self._replica.lookup(topic, name, all=True).index != index

        return differs

    def _after(self, is_in_time: bool, timeout: float | None, late: str) -> None:
        _after(self._attachment, is_in_time, timeout, late)


def _after(attachment: Attachment, is_in_time: bool, timeout: float | None, late: str) -> None:
    if attachment.is_closed:
        raise stopped()
    if not is_in_time:
        doubt = attachment.replica.doubt
        remedy = "wait longer" if doubt is None else doubt.text
        raise WaitTimeout(f"{late} after {timeout:g} s: {remedy}")


_NOT_JOINED = "this program has no peer"
_STILL_ATTACHED = "this program is still attached: wait longer"


def _too_few(service: str, count: int) -> str:
    return f"service {service!r} has fewer than {count} instances"


class AttachedPeer(AttachedMethods):
    """A program's view of the mesh through a peer of another process; any thread may call it.

    Methods that wait block, take `timeout` in seconds, and raise `WaitTimeout` after it.
    `async with` gives an `AsyncAttachedPeer`, where they are awaited.
    """

    def __init__(self, attachment: Attachment) -> None:
        super().__init__(attachment)
        self.kv = AttachedKeyValues(attachment)
        """The key-value store."""

    def joined(self, timeout: float | None = None) -> None:
        """Return when this program has a peer, which has joined its mesh."""
        self._after(self._attachment.wait(self._is_joined, seconds(timeout)), timeout, _NOT_JOINED)

    settled = joined

    def wait_for(
        self,
        service: str,
        count: int = 1,
        timeout: float | None = None,
        *,
        namespace: str | None = None,
    ) -> Lookup:
        """Return the lookup of a service as soon as it has that many instances `UP`."""
        service = full_name(check_subject(service, "id")[0], namespace)
        is_in_time = self._attachment.wait(self._enough(service, count), seconds(timeout))
        self._after(is_in_time, timeout, _too_few(service, count))
        return self.lookup(service)

    def changed(self, service: str, index: int, timeout: float | None = None) -> int:
        """Return the index of a service as soon as it is not `index`."""
        is_in_time = self._attachment.wait(self._differs(service, index), seconds(timeout))
        self._after(is_in_time, timeout, f"service {service!r} has not changed")
        return self.index(service)

    def drain(self, *, grace: float = 10.0, timeout: float | None = None) -> None:
        """End the instances of this program without failing a call, as `Peer.drain` does."""
        self._drain(grace, timeout)

    def secure(
        self,
        *,
        durable: bool | None = None,
        replicas: int | None = None,
        timeout: float | None = None,
    ) -> None:
        """Wait until all changes at the present peer survive its end, as `Peer.secure` does."""
        self._secure(durable, replicas, timeout)

    def replicated(
        self, instance: Instance, peers: int = 2, timeout: float | None = None
    ) -> tuple[str, ...]:
        """Return the names of that many other peers, once they hold an instance of its peer."""
        ends = monotonic() + seconds(timeout)
        while not (found := self._replicate(instance, peers, ends)):
            pass  # the peer has waited 5 s
        return found

    def left(self, timeout: float | None = None) -> None:
        """Wait until this program is no longer attached."""
        if not self._attachment.wait(bool, seconds(timeout)):
            raise WaitTimeout(_STILL_ATTACHED)

    def close(self) -> None:
        """Deregister the instances of this program, and end the connection; the peer runs on.

        Lookups keep their last answers. A second call has no effect.
        """
        atexit.unregister(self.close)
        if self._attachment.leaving is not None:
            self._attachment.leaving.join()  # it may still be deregistering
        self._close()

    def leave(self, timeout: float | None = None) -> None:
        """As `close`, with a limit for the waiting."""
        seconds(timeout)
        self.request_leave()
        self.left(timeout)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def __aenter__(self) -> "AsyncAttachedPeer":
        return AsyncAttachedPeer(self._attachment)

    async def __aexit__(self, *_: object) -> None:
        await _in_thread(self.close)


class AsyncAttachedPeer(AttachedMethods):
    """As `AttachedPeer`, on asyncio or trio: methods that wait are awaited.

    Changes are plain calls, which block the loop until the peer has answered.
    """

    def __init__(self, attachment: Attachment) -> None:
        super().__init__(attachment)
        self.kv = _AwaitedKeyValues(attachment)
        """The key-value store, whose `changed` is awaited."""

    async def joined(self, timeout: float | None = None) -> None:  # noqa: ASYNC109 - as in threads
        """Return when this program has a peer, which has joined its mesh."""
        is_in_time = await self._attachment.wait_async(self._is_joined, seconds(timeout))
        self._after(is_in_time, timeout, _NOT_JOINED)

    settled = joined

    async def wait_for(
        self,
        service: str,
        count: int = 1,
        timeout: float | None = None,  # noqa: ASYNC109
        *,
        namespace: str | None = None,
    ) -> Lookup:
        """Return the lookup of a service as soon as it has that many instances `UP`."""
        service = full_name(check_subject(service, "id")[0], namespace)
        is_enough = self._enough(service, count)
        is_in_time = await self._attachment.wait_async(is_enough, seconds(timeout))
        self._after(is_in_time, timeout, _too_few(service, count))
        return self.lookup(service)

    async def changed(
        self,
        service: str,
        index: int,
        timeout: float | None = None,  # noqa: ASYNC109
    ) -> int:
        """Return the index of a service as soon as it is not `index`."""
        differs = self._differs(service, index)
        is_in_time = await self._attachment.wait_async(differs, seconds(timeout))
        self._after(is_in_time, timeout, f"service {service!r} has not changed")
        return self.index(service)

    async def drain(
        self,
        *,
        grace: float = 10.0,
        timeout: float | None = None,  # noqa: ASYNC109
    ) -> None:
        """End the instances of this program without failing a call, as `Peer.drain` does."""
        await _in_thread(partial(self._drain, grace, timeout))

    async def secure(
        self,
        *,
        durable: bool | None = None,
        replicas: int | None = None,
        timeout: float | None = None,  # noqa: ASYNC109
    ) -> None:
        """Wait until all changes at the present peer survive its end, as `Peer.secure` does."""
        await _in_thread(partial(self._secure, durable, replicas, timeout), may_abandon=True)

    async def replicated(
        self,
        instance: Instance,
        peers: int = 2,
        timeout: float | None = None,  # noqa: ASYNC109
    ) -> tuple[str, ...]:
        """Return the names of that many other peers, once they hold an instance of its peer."""
        ask = partial(self._replicate, instance, peers, monotonic() + seconds(timeout))
        while not (found := await _in_thread(ask, may_abandon=True)):
            pass  # the peer has waited 5 s
        return found

    async def left(self, timeout: float | None = None) -> None:  # noqa: ASYNC109
        """Wait until this program is no longer attached."""
        if not await self._attachment.wait_async(bool, seconds(timeout)):
            raise WaitTimeout(_STILL_ATTACHED)

    async def leave(self, timeout: float | None = None) -> None:  # noqa: ASYNC109
        """Deregister the instances of this program, and end the connection; the peer runs on."""
        seconds(timeout)
        self.request_leave()
        await self.left(timeout)


async def _in_thread(call: Callable[[], Result], *, may_abandon: bool = False) -> Result:
    if hasattr(running_loop(), "run_sync_soon"):
        import trio

        with trio.CancelScope(shield=not may_abandon):
            return await trio.to_thread.run_sync(call, abandon_on_cancel=may_abandon)
    import asyncio

    return await asyncio.to_thread(call)


def attach(
    peers: "str | Iterable[str] | None" = None,
    *,
    token: str | None = None,
    ca: "StrPath | None" = None,
    certificate: "StrPath | None" = None,
    key: "StrPath | None" = None,
    timeout: float = 10.0,
    first_wait: float = 2.0,
) -> AttachedPeer:
    """Attach this program to a peer of another process, until `close` or the program's end.

        with attach(["127.0.0.1:8761"]) as peer:
            peer.register("orders", port=8080)
            payments = peer.choose("payments")

    It opens no port, follows the services and keys that you ask for, and answers from memory.
    `peers`, `token`, `ca`, `certificate` and `key` are as for `Client`.
    `timeout` bounds each request. `first_wait` bounds this call, and the first read of a service or
    key; in the thread of an event loop these wait 0.25 s at most.
    If no peer answers, it goes on trying. Raises `BadInput`; and `AccessDenied` or `Unavailable` if
    all peers refuse the token, or are of an earlier release.
    """
    servers = PeerFailover(peers)
    if not 0 < seconds(timeout) <= 86_400:
        raise BadInput("timeout", f"timeout must be between 0 and 86400 seconds, not {timeout!r}")
    try:
        given = Credentials(None if token is None else clean_token(token), ca, certificate, key)
    except ValueError as error:
        raise BadInput("token", f"token {error}") from None
    try:
        has_tls = any(each.scheme == "https" for each in servers.in_order())
        access = ConnectionSettings(given.headers(), given.tls() if has_tls else None, timeout)
    except ValueError as error:
        raise BadInput("ca", str(error)) from None
    attachment = Attachment(servers, access, seconds(first_wait, "first_wait"))
    attachment.arguments = {
        "peers": [each.written for each in servers.in_order()],
        "token": token,
        "ca": ca,
        "certificate": certificate,
        "key": key,
        "timeout": timeout,
        "first_wait": first_wait,
    }
    peer, link = AttachedPeer(attachment), attachment.link
    attachment.wait_briefly(lambda: peer._is_joined() or link.failure is not None)
    if isinstance(failure := link.failure, EarlierRelease | AccessDenied):
        attachment.close()
        raise failure
    atexit.register(peer.close)
    return peer


set_module("gossamer.client", AsyncAttachedPeer, AttachedKeyValues, AttachedPeer)
