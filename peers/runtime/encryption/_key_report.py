"""Reports on keys, as JSON and in sentences. They never contain a key."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING

from gossamer.gossip import PLAIN, KeyRing, Member, show_value
from gossamer.peers.model import BadInput, ConfigError, KeyJson, KeyName, KeysInUse, KeysJson
from gossamer.peers.model.api import KeyManagement

from ._key_file import StrPath, read_key_file
from ._key_records import KeyRecord

if TYPE_CHECKING:
    from ._key_rotation import Keys

Known = Sequence[tuple[str, KeyRecord | None]]
"""The other members, and the key record of each."""

# A sentence names at most so many members.
_NAMED_AT_ONCE = 8


def summarize(ring: KeyRing) -> KeysInUse:
    """Return which keys a peer accepts, and which key it uses."""
    return KeysInUse(_shown(ring.use), tuple(map(_shown, ring.accepted)))


def report(
    ring: KeyRing, file: str | None, known: Known, members: Mapping[str, Member]
) -> KeysJson:
    """Return which keys this peer accepts, and which members accept and use each of them."""
    keys: list[KeyJson] = []
    for key_id, fingerprint in ring.accepted.items():
        lacking = [n for n, s in known if s is None or not s.accepts_key((key_id, fingerprint))]
        using = [n for n, s in known if s is not None and s.use == key_id]
        keys.append(
            {
                "id": _shown(key_id),
                "fingerprint": fingerprint.hex() or None,
                "in_use": key_id == ring.use,
                "used_by": using,
                "lacking": lacking,
            }
        )
    return {
        "file": file,
        "use": _shown(ring.use),
        "plain": ring.plain,
        "keys": keys,
        "members": [
            {
                "name": name,
                "status": members[name].status.label,
                "accepts": None if said is None else [_shown(each) for each in said.accepts],
                "use": None if said is None else _shown(said.use),
            }
            for name, said in known
        ],
    }


def name_some(of: Known, members: Mapping[str, Member]) -> str:
    """Return the names of some of these members.

    A remark follows a name if the member is not alive, or has no key record.
    """
    named = [_describe(members[name], said) for name, said in of[:_NAMED_AT_ONCE]]
    if len(of) > _NAMED_AT_ONCE:
        named.append(f"{len(of) - _NAMED_AT_ONCE} more")
    return ", ".join(named)


def _describe(member: Member, said: KeyRecord | None) -> str:
    status = member.status.label
    remarks: list[str] = [status] if status != "alive" else []
    if said is None:
        remarks.append("has not announced its keys")
    return f"{member.name} ({', '.join(remarks)})" if remarks else member.name


def _shown(key_id: int) -> KeyName:
    """Return a key's id as JSON shows it."""
    return "plain" if key_id == PLAIN else key_id


# The actions on keys that a user of a peer can call.


class KeyActions(KeyManagement):
    """The keys of a running peer.

    Each action writes the key file before it takes effect.
    It raises `ConfigError` for `key_file`, and changes nothing, if the file cannot be written.
    """

    def __init__(self, keys: "Keys", acting: Callable[[], AbstractContextManager[float]]) -> None:
        self._keys = keys
        self._acting = acting

    def list(self) -> KeysJson:
        return self._keys.report()

    def add(self, path: StrPath) -> None:
        try:
            ring = read_key_file(path)
        except ConfigError as error:
            raise BadInput("file", str(error)) from None
        with self._acting() as now:
            self._keys.add(ring.keys, now)

    def add_plain(self) -> None:
        with self._acting() as now:
            self._keys.add_plain(now)

    def use(self, key: KeyName, *, force: bool = False) -> None:
        key_id = _key_id(key)
        with self._acting() as now:
            self._keys.use(key_id, now, force=force)

    def remove(self, key: KeyName, *, force: bool = False) -> None:
        key_id = _key_id(key)
        with self._acting() as now:
            self._keys.remove(key_id, now, force=force)


def _key_id(key: object) -> int:
    if key == "plain":
        return PLAIN
    if type(key) is not int or key == PLAIN:
        raise BadInput("id", f'id must be the number of a key, or "plain", not {show_value(key)}')
    return key
