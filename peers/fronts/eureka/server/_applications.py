"""The registry as Eureka's applications, with the changes of the last minutes.

Eureka's names are in upper case, so services whose names differ only in case are one application.
If two of them have the same id, the service whose name sorts first wins.

Clients request the changes every 30 seconds, and trust that none is missing. So a change is kept
for 3 minutes from its arrival at this peer, and not from the time at which it was made elsewhere:
gossip may be late, and the client may have used another peer before.

A peer begins with this at the first request. Then all its instances count as new, and the registry
has the ones that ended before.
"""

import secrets
import time
from collections import Counter, OrderedDict, deque
from collections.abc import Callable, Generator, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

import trio

from gossamer.peers.fronts.eureka.codec import INT_MOST, is_listed, vip_addresses, with_held_up
from gossamer.peers.fronts.eureka.codec.encodings import Action, Form
from gossamer.peers.model import Instance, NotFound, Unavailable
from gossamer.peers.model.api import Catalog, unguarded
from gossamer.peers.model.last_resorts import LAST_RESORT, canary_of

from ._last_resorts import LastResorts

# As on Eureka's server: six times the interval of the clients.
RETENTION = 180.0
# Beyond this, clients notice by the hash code that they must request everything.
CHANGES = 20_000
# Changes within this time are processed together.
PACE = 0.1
# Changes that are processed in one slice, which takes 1 to 2 ms.
SLICE = 500
# As many as Eureka's page shows.
LAST = 1000

Subject = tuple[str, str]
"""Application and id."""


@dataclass(slots=True, eq=False)
class CachedInstance:
    """An instance with its last change, and its encoded forms."""

    instance: Instance
    action: Action
    ended_at: float = 0.0
    """Unix seconds; 0 if it has not ended."""
    pieces: dict[Form, bytes] = field(default_factory=dict)
    _vips: tuple[list[str], list[str]] | None = None

    def encode(self, form: Form) -> bytes:
        """Return it in the form of a client; an error concerns only this instance."""
        piece = self.pieces.get(form)
        if piece is None:
            piece = self.pieces[form] = self._write(form)
        return piece

    def _write(self, form: Form) -> bytes:
        return form.encode(self.instance, self.action, self.ended_at)

    def vips(self, *, secure: bool) -> list[str]:
        """Return the virtual addresses by which clients find it."""
        if self._vips is None:
            self._vips = vip_addresses(self.instance)
        return self._vips[secure]


Groups = list[tuple[str, list[CachedInstance]]]
"""Applications with their instances."""


class Change(NamedTuple):
    """When a change of an instance arrived, and its state since then."""

    at: float
    shown: CachedInstance


class Applications:
    """The registry as clients of Eureka see it; it is current and consistent after `refresh`."""

    def __init__(self, catalog: Catalog, clock: Callable[[], float] = trio.current_time) -> None:
        self._guarded = catalog
        self._catalog = catalog = unguarded(catalog)
        self._clock = clock
        self._watches = [catalog.watch()]
        # The update in progress, which all callers of `refresh` continue.
        self._work: Iterator[None] | None = None
        self._names: dict[str, set[str]] = {}
        self._aside: dict[str, dict[str, Instance]] = {}
        self._last_resorts = LastResorts()
        self._statuses: Counter[str] = Counter()
        # Versions begin with another number at each peer, and after each restart.
        self._first = secrets.randbelow(INT_MOST)
        self.by_name: dict[str, dict[str, CachedInstance]] = {}
        """Each application's instances by id."""
        self.changes: OrderedDict[Subject, Change] = OrderedDict()
        """The last change of each instance that changed recently, the oldest first."""
        self.state = 0
        """A number that grows whenever an answer changes."""
        self.updates = 0
        """How many changes there have been."""
        self.registered: deque[tuple[float, Subject]] = deque(maxlen=LAST)
        self.cancelled: deque[tuple[float, Subject]] = deque(maxlen=LAST)
        for at, instance in catalog.ended():
            if not is_listed(instance):
                continue
            shown = CachedInstance(instance, "DELETED", time.time() + at - clock())
            self._keep((instance.service.upper(), instance.id), shown, at)

    @property
    def version(self) -> int:
        """A number that changes with the state, and differs between peers.

        It is from 1 to 2,147,483,647, since some clients cannot read larger numbers.
        """
        return (self._first + self.updates) % INT_MOST + 1

    @property
    def hashcode(self) -> str:
        """How many instances have each status; clients compute the same from their copy."""
        return write_hashcode(self._statuses)

    async def follow(self) -> None:
        """Process changes between requests too, until the peer stops."""
        index = -1
        with suppress(Unavailable):
            while True:
                index = await self._catalog.changed(None, index)
                for _ in self.refresh():
                    await trio.lowlevel.checkpoint()
                await trio.sleep(PACE)

    def refresh(self) -> Iterator[None]:
        """Process all changes; yield after each slice, so that other tasks can run.

        Concurrent callers continue the same work.
        """
        seen = self.updates
        while True:
            if self.updates - seen >= SLICE:
                seen = self.updates
                yield
            if self._work is None:
                for watch in self._watches:
                    if (found := watch.take()) is not None:
                        break
                else:
                    break
                self._work = self._update(found.service)
            if next(self._work, True) is None:
                yield
            else:
                self._work = None
        self._drop_old_changes()

    def close(self) -> None:
        """Stop following the registry."""
        for watch in self._watches:
            watch.close()

    def group_changes(self) -> Generator[None, None, Groups]:
        """Return the recent changes by application; yield after each slice."""
        groups: dict[str, list[CachedInstance]] = {}
        for number, ((app, _), change) in enumerate(list(self.changes.items()), 1):
            groups.setdefault(app, []).append(change.shown)
            if number % (4 * SLICE) == 0:
                yield
        return list(groups.items())

    def notice(self) -> None:
        """Process changes, but only one slice."""
        next(self.refresh(), None)

    def find(self, app: str, id: str) -> Instance:
        """Return an instance of an application; raises `NotFound`."""
        usual = app.lower()
        for service in (usual, *sorted(self._names.get(app.upper(), set()) - {usual})):
            with suppress(NotFound):
                instance = self._guarded.find(service, id)
                if is_listed(instance):
                    return instance
        raise NotFound(f"application {app.upper()} has no instance {id!r}", field="id")

    def show(self, app: str, id: str) -> CachedInstance:
        """As `find`, with the instance's last change."""
        instance = self.find(app, id)
        self.notice()
        instance = self._last_resorts.show(app.upper(), instance)
        shown = self.by_name.get(app.upper(), {}).get(id)
        return shown if shown and shown.instance is instance else CachedInstance(instance, "ADDED")

    def has_ended(self, app: str, id: str, within: float) -> bool:
        """Whether an instance has ended within the last seconds."""
        change = self.changes.get((app.upper(), id))
        if change is None or change.shown.action != "DELETED":
            return False
        return self._clock() - change.at < within

    def leave_out(self, app: str, shown: CachedInstance) -> None:
        """Leave an instance that cannot be encoded out of all answers, until it changes."""
        instance = shown.instance
        self._aside.setdefault(app, {})[instance.id] = instance
        self.changes.pop(self._change_of((app, instance.id), shown), None)
        if self.by_name.get(app, {}).get(instance.id) is shown:
            self._statuses[instance.status] -= 1
            del self.by_name[app][instance.id]
        self.updates += 1
        self.state += 1

    def _update(self, service: str) -> Iterator[None]:
        """Process one service, and the others that belong to the same application."""
        app = service.upper()
        before, found = self.updates, self._look_up(app, service)
        known = self.by_name.setdefault(app, {})
        aside = self._aside.pop(app, {})
        if aside:  # nearly never
            aside = {key: each for key, each in aside.items() if found.get(key) is each}
            self._aside |= {app: aside} if aside else {}
            found = {key: each for key, each in found.items() if key not in aside}
        changed = [
            (key, each)
            for key, each in found.items()
            if (shown := known.get(key)) is None or shown.instance is not each
        ]
        for number, (key, instance) in enumerate(changed, 1):
            old = known.get(key)
            action = self._compare(old, instance)
            if action is not None:
                known[key] = shown = self._cache(instance, action)
                self._statuses[instance.status] += 1
                self._note((app, key), shown, old)
            elif old is not None:
                old.instance = instance
            if number % SLICE == 0:
                yield
        gone = [key for key in known if key not in found]
        for number, key in enumerate(gone, 1):
            old = known.pop(key)
            self._note((app, key), self._cache(old.instance, "DELETED", time.time()), old)
            if number % SLICE == 0:
                yield
        if not known:
            self.by_name.pop(app, None)
        self.state += self.updates != before

    def _look_up(self, app: str, service: str) -> dict[str, Instance]:
        """Return the instances of an application, one of whose services has changed."""
        names = self._names.setdefault(app, set())
        names.add(service)
        found: dict[str, Instance] = {}
        for name in sorted(names, reverse=True):
            instances = list(filter(is_listed, self._catalog.lookup(name, all=True, portless=True)))
            if not instances:
                names.discard(name)
            found |= {each.id: each for each in instances}
        if not names:
            del self._names[app]
        canary = canary_of(map(self._catalog.traffic, sorted(names)))
        return self._last_resorts.rank(app, found, canary)

    def _cache(self, instance: Instance, action: Action, ended_at: float = 0.0) -> CachedInstance:
        return CachedInstance(instance, action, ended_at)

    def _compare(self, old: CachedInstance | None, instance: Instance) -> Action | None:
        """Return the action for clients; None if they see no difference, as with another owner."""
        if old is None or _registration_fields(old.instance) != _registration_fields(instance):
            return "ADDED"  # also for a repeated registration, as on Eureka's server
        return None if _status_fields(old.instance) == _status_fields(instance) else "MODIFIED"

    def _change_of(self, subject: Subject, shown: CachedInstance) -> Subject:
        """Return the key in `changes`; a change replaces the earlier one with its key."""
        return subject

    def _note(self, subject: Subject, shown: CachedInstance, old: CachedInstance | None) -> None:
        if old is not None:
            self._statuses[old.instance.status] -= 1
        self.updates += 1
        self._keep(subject, shown, self._clock())

    def _keep(self, subject: Subject, shown: CachedInstance, at: float) -> None:
        key = self._change_of(subject, shown)
        self.changes.pop(key, None)
        self.changes[key] = Change(at, shown)
        if len(self.changes) > CHANGES:
            self.changes.popitem(last=False)
        if shown.action == "ADDED":
            self.registered.append((shown.instance.updated_at, subject))
        elif shown.action == "DELETED":
            self.cancelled.append((shown.ended_at, subject))

    def _drop_old_changes(self) -> None:
        horizon = self._clock() - RETENTION
        while self.changes and next(iter(self.changes.values())).at <= horizon:
            self.changes.popitem(last=False)
            self.state += 1


def write_hashcode(statuses: Mapping[str, int]) -> str:
    """Return how many instances have each status, in Eureka's form."""
    return "".join(f"{name}_{count}_" for name, count in sorted(statuses.items()) if count)


def _registration_fields(instance: Instance) -> tuple[object, ...]:
    """Return the parts of a registration that clients see."""
    return (
        with_held_up(instance.foreign, False),  # the mark is a change of status
        instance.address,
        instance.ip,
        instance.port,
        instance.scheme,
        {key: text for key, text in instance.metadata.items() if key != LAST_RESORT},
        instance.zone,
        instance.ttl,
        instance.registered_at,
    )


def _status_fields(instance: Instance) -> tuple[object, ...]:
    """Return the parts of a status that clients see."""
    return (
        instance.status,
        instance.override,
        instance.updated_at,
        instance.metadata.get(LAST_RESORT),
    )
