"""The key-value store's interface: reads and writes for users; _replica.py follows the core.

Any thread may read; everything else belongs to the thread that drives the core.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping

from gossamer.gossip import (
    STRICT,
    Event,
    Metric,
    Quarantine,
)
from gossamer.peers.model import (
    DEFAULT_TYPE,
    KV_BATCH,
    RULE_KEYS,
    Changed,
    Instance,
    KeyValue,
    RegistryConfig,
    TooLarge,
    Unavailable,
    awaits_keys,
    clean_rules,
    holds_rules,
)
from gossamer.peers.state.subscribers import Subscription

from ._ephemeral import InstanceRegistry
from ._eviction import Core
from ._last_writer_wins import shown
from ._record_format import (
    Draft,
    Write,
    draft,
    record_key,
)
from ._replica import KeyReplica
from ._statistics import store_metrics
from .backups import KeyMerger

# In milliseconds. Peers drop deletions and expired values at different times, but not this early.
_ENDED_MS = 60_000


class KeyValueStore:
    """All keys of the mesh, whichever peer they were written at."""

    def __init__(
        self,
        mesh: Core,
        registry: InstanceRegistry,
        *,
        wall: Callable[[], float],
        now: float,
        config: RegistryConfig | None = None,
        notify: Callable[[int, str], object] = lambda _, __: None,
        warn: Callable[[str], object] = lambda _: None,
        quarantine: Quarantine = STRICT,
    ) -> None:
        """`registry` has the instances that keys may depend on; it must handle events first.

        `notify` is called with the number of conflicts that were dropped early, and one key.
        `warn` is called with a sentence when records of this peer come near a limit.
        """
        self._mesh = mesh
        self._config = config or RegistryConfig()
        self._replica = replica = KeyReplica(
            mesh, registry, self._config,
            wall=wall, now=now, notify=notify, warn=warn, quarantine=quarantine,
        )  # fmt: skip
        self._keyspace = replica.keyspace
        self._placement = replica.placement
        self._writer = replica.writer
        self._noops = replica.noops
        self.decided = replica.decided

    # Reading, from any thread

    def get(self, key: str) -> KeyValue | None:
        """Return the value of a key with its metadata; None if it has none."""
        return self._keyspace.get(key)

    def stamp(self, key: str) -> str:
        """Return the stamp of a key's value; empty if it has none."""
        return self._keyspace.stamp(self._keyspace.spellings(key)[0])

    def lacks_stored_keys(self) -> bool:
        """Return whether this peer awaits the keys of a disk, and may lack many of them."""
        return awaits_keys(self._mesh.reasons) and not self._replica.recovery.shows_latest_disk

    def keys(self, prefix: str = "") -> list[str]:
        """Return the keys that begin with a prefix, in order."""
        return self._keyspace.readable(prefix)

    def items(self, prefix: str = "") -> Iterator[KeyValue]:
        """Yield the present values of the keys that begin with a prefix, in order."""
        return self._keyspace.values(prefix)

    def writes(self, prefix: str) -> Mapping[str, Write]:
        """Return the writes of `items` by key, without loading their values."""
        return self._keyspace.present(prefix)

    def state(self, key: str) -> KeyValue:
        """Return the value of a key, or its deletion."""
        # A watch must report the end of one spelling, also while another one has a value.
        spellings = self._keyspace.spellings(key)
        spelling = key if key in spellings else spellings[0]
        if self._keyspace.stamp(spelling) and (found := self._keyspace.get(spelling)) is not None:
            return found
        history = self._keyspace.history(spelling)
        if history and history[0].is_deletion:
            return history[0].show(self._keyspace.name_of(spelling))
        return KeyValue.deleted(key)

    def history(self, key: str) -> list[KeyValue]:
        """Return the last writes of a key, the latest first, deletions included."""
        spelling = self._keyspace.spellings(key)[0]
        name = self._keyspace.name_of(spelling)
        return [each.show(name) for each in self._keyspace.history(spelling)]

    # Reading

    def awaits_handover(self, owner: str) -> bool:
        """Whether a departed owner has keys or deletions that no live peer holds."""
        return self._placement.awaits_handover(owner)

    @property
    def has_stranded(self) -> bool:
        """Whether a dropped part had keys or deletions that no live peer holds yet."""
        return self._placement.has_stranded

    @property
    def has_own(self) -> bool:
        """Whether this peer's part has records of the store."""
        return self._placement.has_own

    @property
    def nearly_full(self) -> tuple[str, ...]:
        """A sentence for each kind of this peer's records that comes near its limit."""
        return self._replica.warnings.nearly_full

    def conflicts(self, prefix: str, now: float) -> list[KeyValue]:
        """Return the conflicts of the last day: values whose later writer had not seen them."""
        return list(self.each_conflict(prefix, now))

    def each_conflict(self, prefix: str, now: float) -> Iterator[KeyValue]:
        """Yield the conflicts of the last day; each value is loaded only when it is needed."""
        found = self._keyspace.conflicts(prefix, self._mesh.clock.time(now))
        return (write.show(key) for key, write in found)

    @property
    def index(self) -> int:
        """The index of the store, which grows with each change of a value."""
        return self._keyspace.index

    def changed_since(self, prefix: str, index: int, *, exact: bool = False) -> bool:
        """Whether a value under a prefix, or of exactly that key, may be newer than `index`."""
        return self._keyspace.changed_since(prefix, index, exact=exact)

    def subscribe(self, prefix: str, changed: Callable[[str], None] | None = None) -> Subscription:
        """Return a subscription to changes of keys under a prefix."""
        return self._keyspace.subscribe(prefix, changed)

    def follow_conflicts(self, handler: Callable[[KeyValue], object]) -> None:
        """Call `handler` with each value that loses to one whose writer had not seen it."""
        self._keyspace.lost = lambda key, write: handler(write.show(key))

    # Actions

    def put(
        self,
        key: str,
        value: bytes | str,
        *,
        content_type: str | None = None,
        ttl: float | None = None,
        instance: Instance | str | None = None,
        stamp: str | None = None,
        by: str | None = None,
        now: float,
    ) -> KeyValue:
        """Write a value, and return it with its stamp.

        With `ttl` the key ends after this many seconds, unless it is written again.
        With `stamp`, write only if the present value has this stamp; an empty stamp means that the
        key must have no value.
        With `instance` the key ends with that instance, which lookups must show.
        Raises `BadInput`, `TooLarge`, `Changed`, `NotFound` for the instance, or `Unavailable` when
        this peer is full, or cannot check a stamp since it still awaits keys.
        """
        wanted = self._spelled(
            draft(key, value, self._config.kv_value_bytes, content_type, ttl, instance)
        )
        self._writer.check_capacity([wanted])
        self._check_stamp(wanted.key, stamp)
        return self._writer.write([wanted], by, now)[0]

    def put_all(
        self,
        values: Mapping[str, bytes | str | None],
        *,
        ttl: float | None = None,
        instance: Instance | str | None = None,
        by: str | None = None,
        now: float,
    ) -> list[KeyValue]:
        """Write several keys atomically: each peer shows all changes or none. None deletes a key.

        `ttl` and `instance` are as for `put`, and apply to each key that gets a value.
        Raises `BadInput`, `TooLarge`, `NotFound` or `Unavailable`, with nothing changed.
        """
        if len(values) > KV_BATCH:
            raise TooLarge(
                f"you can write at most {KV_BATCH} keys together, and these are {len(values)}:"
                " write them in several calls",
                field="kv_batch",
            )
        most = self._config.kv_value_bytes
        given = [
            draft(key, None) if value is None else draft(key, value, most, None, ttl, instance)
            for key, value in values.items()
        ]
        # Two spellings in one call are two keys, as in an export that has both.
        meant = Counter(self._keyspace.spellings(each.key)[0] for each in given)
        drafts = [
            spelled if meant[spelled.key] == 1 else each
            for each, spelled in zip(given, map(self._spelled, given), strict=True)
        ]
        self._writer.check_capacity(drafts)
        return self._writer.write(drafts, by, now)

    def delete(
        self, key: str, *, stamp: str | None = None, by: str | None = None, now: float
    ) -> bool:
        """Delete a key; return whether it had a value.

        Without a value too, it wins over an earlier write that has not arrived here yet.
        Raises `BadInput`, or `Changed` if the value does not have the given stamp.
        """
        wanted = self._spelled(draft(key, None))
        self._check_stamp(wanted.key, stamp)
        had_value = bool(self._keyspace.stamp(wanted.key))
        # A value may be hidden, until its instance returns.
        if had_value or shown(self._keyspace.history(wanted.key), self._mesh.clock.time(now)):
            self._writer.write([wanted], by, now)
        elif len(self._keyspace.spellings(key)) > 1:
            self._writer.write([wanted], by, now)  # a no-op would end the other spellings too
        else:
            self._noops.note(wanted.key, self._writer.unpublished(wanted, by, now), now)
        return had_value

    def delete_unseen(self, prefix: str, *, by: str | None = None, now: float) -> None:
        """Delete the values under a prefix that were written until now, and arrive here later."""
        if prefix.isprintable():
            deletion = self._writer.unpublished(Draft("", None, DEFAULT_TYPE, None), by, now)
            self._noops.note(prefix, deletion, now, is_prefix=True)

    def merger(self) -> KeyMerger:
        """Return the object that merges the keys of backups into this store."""
        return KeyMerger(self._mesh.clock, self._keyspace, self._writer, self._noops)

    def _spelled(self, wanted: Draft) -> Draft:
        """Return a draft with the key spelled as in its records.

        Raises `BadInput` for a value that is no traffic rule, and would end the present ones.
        """
        if wanted.value is not None and wanted.key.startswith(RULE_KEYS):
            present = self.get(wanted.key)
            if present is not None and holds_rules(wanted.key, present.value):
                clean_rules(wanted.value, wanted.key)
        return wanted._replace(key=self._keyspace.spellings(wanted.key)[0])

    def _check_stamp(self, key: str, wanted: str | None) -> None:
        if wanted is None:
            return
        if not self._keyspace.stamp(key) and self.lacks_stored_keys():
            raise Unavailable("this peer has not received all keys yet, and may lack this one")
        if wanted == "" and self._keyspace.stamp(key):
            raise Changed("the key has a value already: read it first", field="stamp")
        if wanted != self._keyspace.stamp(key) or self._keyspace.is_pending(key):
            raise Changed("the value has changed since then: read the key again", field="stamp")

    # Compare-and-set

    def checked(
        self,
        key: str,
        value: bytes | str | None,
        *,
        content_type: str | None = None,
        ttl: float | None = None,
        instance: Instance | str | None = None,
    ) -> Draft:
        """Return a change without making it; None deletes. Raises the errors of `put`."""
        most = self._config.kv_value_bytes
        wanted = self._spelled(draft(key, value, most, content_type, ttl, instance))
        self._writer.check_capacity([wanted])
        if wanted.instance:
            self._replica.ephemeral.registered_ms(wanted.instance)
        return wanted

    def write_decided(self, change: Draft, by: str, request: bytes, now: float) -> None:
        """Make the change of a compare-and-set, which `decided` then has."""
        wanted = self._spelled(change)
        self._writer.check_capacity([wanted])
        self._writer.write([wanted], by, now, request)

    def latest(self, key: str, now: float) -> str:
        """Return the id of a key's latest write, also of a recent deletion; empty if none."""
        time_ms = self._mesh.clock.time(now)
        for write in self._keyspace.history(self._keyspace.spellings(key)[0])[:1]:
            ended = write.over_since(time_ms)
            if ended is None or time_ms < ended + _ENDED_MS:
                return write.id
        return ""

    def is_behind(self, key: str, latest: str, now: float) -> bool:
        """Whether the write with the id `latest` is missing, or the key's latest one is hidden."""
        is_pending = self._keyspace.is_pending(self._keyspace.spellings(key)[0])
        return is_pending or self.latest(key, now) < latest

    def name_of(self, key: str) -> str:
        """Return the name that users see for the key of a change."""
        return self._keyspace.name_of(key)

    def hold(self, key: str, stamp: str, now: float) -> bool:
        """Copy a write into this peer's part, which can be secured; False if there is no room."""
        return self._placement.hold(record_key(self._keyspace.spellings(key)[0], stamp), now)

    # Calls of the registry and the driver

    def apply(self, owner: str, key: str, value: bytes | None, now: float) -> None:
        """As `Family.apply`."""
        self._replica.apply(owner, key, value, now)

    @property
    def deadline(self) -> float:
        """As `Follower.deadline`."""
        return self._replica.deadline

    def handle_all(self, events: Iterable[Event], now: float) -> None:
        """As `Follower.handle_all`."""
        self._replica.handle_all(events, now)

    def tick(self, now: float) -> None:
        """As `Follower.tick`."""
        self._replica.tick(now)

    def restore_from_disk(self, now: float) -> None:
        """Restore the records from this peer's disk, before the first request.

        Otherwise keys would be missing for a moment.
        """
        self._replica.restore_from_disk(now)

    def is_restoring(self) -> bool:
        """Return whether readers lack keys that the next ticks restore."""
        return self._replica.recovery.is_restoring()

    @property
    def is_holding_back(self) -> bool:
        """Whether readers lack the values of this peer's old disk."""
        return self._replica.recovery.is_waiting

    def metrics(self) -> Iterator[Metric]:
        """Return counters since the start, and present sizes."""
        return store_metrics(self._keyspace, self._placement, self._replica.warnings)
