"""The key-value store of an attached program: reads from memory, changes by requests."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from gossamer.gossip import set_module
from gossamer.peers.inputs.forks import notice_fork
from gossamer.peers.model import (
    BadInput,
    KeyTuple,
    KeyValue,
    Reason,
    Unavailable,
    check_whole,
    one_name,
)

from . import _kv_requests as kv_requests
from ._attachment_state import (
    AttachedWatch,
    Attachment,
    Wait,
    converted,
    is_name,
    request_method,
)
from ._awaitable_results import awaitable_value
from ._replica import Topic


class _KeyValueMethods:
    def __init__(self, attachment: Attachment) -> None:
        self._attachment = attachment
        self._replica = attachment.replica

    @property
    def reasons(self) -> tuple[Reason, ...]:
        """Why values may be out of date or missing; each value has them too."""
        notice_fork()
        doubt = self._replica.doubt
        return self._replica.reasons if doubt is None else (*self._replica.reasons, doubt)

    @property
    def degraded(self) -> bool:
        """Whether reads may be stale or incomplete."""
        return bool(self.reasons)

    @property
    def index(self) -> int:
        """The index of the keys that this program follows, which grows with each change.

        It is local to the program, so read a prefix before you take the index for `changed`.
        """
        return self._replica.key_index

    def _differs(self, prefix: str, index: int, exact: bool) -> Wait[int]:
        check_whole("index", index, 0, 2**63)
        name = _prefix(prefix).removeprefix("prefix:")

        def differs() -> bool:
            self._attachment.topic(f"{'key' if exact else 'prefix'}:{name}", wait=False)
            return self._replica.changed_since(name, index, exact=exact)

        return Wait(differs, lambda: self.index, f"{prefix!r} has not changed")

    def get(self, key: str, *, region: str | None = None) -> KeyValue | None:
        """Return the value of a key; None if it has none.

        With `region` it asks the peer, as `items` and `keys` then do.
        Raises `Unavailable` if no peer has ever said whether it has one.
        """
        if not is_name(key):
            return None
        if region:
            return self._attachment.ask(kv_requests.get(key, region=region))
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

    def items(self, prefix: str = "", *, region: str | None = None) -> KeyTuple[KeyValue]:
        """Return the values of all keys that begin with a prefix, in the order of the keys."""
        if region:
            return self._attachment.ask(kv_requests.items(prefix, region=region))
        topic = self._attachment.topic(_prefix(prefix))
        with self._replica.lock:
            values = [self._state(topic, key) for key in sorted(topic.keys)]
            return KeyTuple(values, self._replica.reasons_of(topic))

    def each(self, prefix: str = "", *, region: str | None = None) -> Iterator[KeyValue]:
        """Yield the values that `items` returns."""
        return iter(self.items(prefix, region=region))

    def keys(self, prefix: str = "", *, region: str | None = None) -> KeyTuple[str]:
        """Return the keys that begin with a prefix, in order."""
        found = self.items(prefix, region=region)
        return KeyTuple([each.key for each in found], found.reasons)

    def watch(self, prefix: str = "") -> AttachedWatch[KeyValue]:
        """Return an iterator of the values under a prefix: the current ones, then each change."""
        return AttachedWatch(self._attachment, _prefix(prefix), self._state)

    def _state(self, topic: Topic, key: str) -> KeyValue:
        found, reasons = topic.keys.get(key), self._replica.reasons_of(topic)
        found = found or KeyValue.deleted(key)
        return replace(found, reasons=reasons) if reasons else found

    def each_conflict(self, prefix: str = "") -> Iterator[KeyValue]:
        """Yield the values that `conflicts` returns."""
        return iter(self.conflicts(prefix))

    history = request_method(kv_requests.history)
    """Return the last ten writes of a key, the latest first, deletions included."""
    conflicts = request_method(kv_requests.conflicts)
    """Return the values of the last day that lost to a concurrent write."""
    put_all = request_method(kv_requests.put_all)
    """Write up to 64 keys atomically; None deletes a key."""
    delete = request_method(kv_requests.delete)
    """Delete a key; return whether it had a value."""


class AttachedKeyValues(_KeyValueMethods):
    """The key-value store: reads follow their key or prefix, and then come from memory."""

    put = request_method(kv_requests.put)
    """Write a value, and return it with its stamp."""

    def changed(
        self, prefix: str, index: int, *, exact: bool = False, timeout: float | None = None
    ) -> int:
        """Return the index as soon as a value under a prefix has changed after `index`.

        With `exact`, wait for that key alone. The first values of a prefix count as changes.
        """
        return self._attachment.block_for(self._differs(prefix, index, exact), timeout)


class AwaitedKeyValues(_KeyValueMethods):
    put = request_method(converted(kv_requests.put, awaitable_value))
    """Write a value, and return it with its stamp."""

    def _may_block(self, name: str, args: Sequence[Any], kwargs: Mapping[str, Any]) -> bool:
        """For `as_async`: whether a call may wait for the peer."""
        notice_fork()
        if name == "get" and args and not kwargs:
            topic = self._replica.topics.get(f"key:{args[0]}")
            return topic is None or topic.is_awaited
        return name not in {"changed", "watch"}

    async def changed(
        self,
        prefix: str,
        index: int,
        *,
        exact: bool = False,
        timeout: float | None = None,  # noqa: ASYNC109
    ) -> int:
        """As `AttachedKeyValues.changed`."""
        return await self._attachment.await_for(self._differs(prefix, index, exact), timeout)


def _prefix(prefix: str) -> str:
    if not is_name(prefix):
        raise BadInput("prefix", "prefix must be the beginning of a key, such as app/")
    return f"prefix:{one_name(prefix)}"


set_module("gossamer.client", AttachedKeyValues)
