"""How a running peer follows an edit of its key file.

An edit takes the steps of a rotation, each as soon as it is safe:

1. A new key is accepted at once.
2. A key is used when all members accept it.
3. A key, or plain text, is dropped when no member uses it, and none that has it is silent: behind
   a partition, another edit may have switched to it.

Before the join, only step 3 waits: the new key may be the only one that the mesh accepts.
No edit brings back plain text, or a key that the mesh has removed.
"""

from collections.abc import Collection
from contextlib import suppress

from gossamer.gossip import PLAIN, KeyRing, SettingError

from ._key_records import KeysOfOthers
from ._signed_key_orders import Named, key_in_use


def follow_edit(
    ring: KeyRing, stored: KeyRing, removed: Collection[Named], others: KeysOfOthers
) -> tuple[KeyRing, list[str]]:
    """Return `ring` after the safe steps towards the file's ring, and why other steps wait."""
    objections = []
    for key in stored.keys:
        if (key.id, key.fingerprint) not in removed:
            with suppress(SettingError):  # its id is taken, or the ring is full, until step 3
                ring = ring.adding([key])
    wanted = key_in_use(stored)
    if stored.use not in (ring.use, PLAIN) and wanted in ring.accepted.items():
        if objection := others.objection_to_use(wanted):
            objections.append(objection)
        else:
            ring = ring.using(stored.use)
    for key_id, fingerprint in sorted(ring.accepted.items() - stored.accepted.items()):
        if key_id == ring.use:
            continue
        in_use = others.objection_to_removal(key_id)
        if objection := in_use or others.objection_of_silent((key_id, fingerprint)):
            objections.append(objection)
        else:
            with suppress(SettingError):  # it is the last key
                ring = ring.without(key_id)
    return ring, objections


def why_restart(ring: KeyRing, stored: KeyRing, removed: Collection[Named]) -> str | None:
    """Return the part of an edit that a running peer never applies, if there is one."""
    added = dict(stored.accepted.items() - ring.accepted.items() - set(removed))
    sends_plain_again = ring.plain and stored.use == PLAIN != ring.use
    if PLAIN in added or sends_plain_again:
        return "it brings back plain text"
    needed = ring.keys[0].id if len(ring.keys) == 1 else ring.use
    if needed in added:
        return f"it replaces key {needed} instead of adding a key with another id"
    return None
