"""What a backup holds for a merge: the latest state of each key and permanent instance."""

from collections.abc import Iterator

from gossamer.peers.model import DRAIN_KEYS, KeyValue
from gossamer.peers.model.backups import BackupEntry
from gossamer.peers.state.disk import StoredState, key_records, unplaced_age
from gossamer.peers.state.kv.backups import stored_keys
from gossamer.peers.state.registry.backups import stored_instances


class Backup:
    """The keys and instances in the file of a data directory, whichever peer owned them."""

    def __init__(self, state: StoredState, data_at: float | None) -> None:
        """`data_at` is when the directory was last used, in Unix seconds; None if unknown."""
        self._keys = stored_keys(key_records(state, state.parts))
        # The names of the file's own parts begin with a line feed.
        parts = {name: part.records for name, part in state.parts.items() if name[:1] != "\n"}
        self.instances = stored_instances(parts)
        self._data_at = data_at
        oldest_at = None if data_at is None else data_at - unplaced_age(state, 0.0)
        self.oldest_at = oldest_at if oldest_at is not None and oldest_at > 0 else None
        """Since when its oldest keys may have missed changes; None if unknown."""

    def values(self, *, drains: bool = False) -> Iterator[KeyValue]:
        """Yield the keys that had a value, by name: those of users, or those of drains."""
        time_ms = round((self._data_at or 0) * 1000)
        for key in self._keys:
            has_value = key.write.over_since(time_ms) is None
            if has_value and key.entry.name.startswith(DRAIN_KEYS) == drains:
                yield key.value()

    def entries(self, *, drains: bool = False) -> list[BackupEntry]:
        """Return what a merge applies, in order: a key may depend on an instance."""
        instances = {"", *(entry.name for entry in self.instances.permanent)}
        keys = [
            key.entry
            for key in self._keys
            if key.write.instance in instances
            and (drains or not key.entry.name.startswith(DRAIN_KEYS))
        ]
        return [*self.instances.removals, *self.instances.permanent, *keys]
