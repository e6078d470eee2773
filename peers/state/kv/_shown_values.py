"""The values that readers get; a group of them changes in one step for all threads.

The peer's thread appends a group to a linked list before it changes the first value. A reader notes
the end of that list, reads the values, and then applies the groups that were appended meanwhile.
So neither side waits or copies the store, and a group is freed when no reader needs it.
"""

from ._record_format import Write

Group = dict[str, Write | None]
"""New values by key; None removes one."""


class GroupSlot:
    """A place in the list of groups."""

    def __init__(self) -> None:
        self.group: Group = {}
        self.following: GroupSlot | None = None

    def changes_from_here(self) -> Group:
        """Return the combined changes of this group and all later ones."""
        changes: Group = {}
        slot: GroupSlot | None = self
        while slot is not None:
            following = slot.following  # first, since the writer sets it after `group`
            changes |= slot.group
            slot = following
        return changes


class ShownValues(dict[str, Write]):
    """The present value of each key; only the peer's thread writes."""

    def __init__(self) -> None:
        self.next_group = GroupSlot()
        """The end of the list; it has a group only while that is being applied."""
        self.previews: dict[str, Write] = {}
        """Values that are shown without being writes of their keys; see `Keyspace.preview`."""

    def latest(self, key: str) -> Write | None:
        """Return a value that is no older than one which a reader of groups has seen."""
        group = self.next_group.group
        return group[key] if key in group else self.get(key)

    def set(self, key: str, write: Write | None) -> None:
        """Change one value."""
        if write is None:
            self.pop(key, None)
        else:
            self[key] = write

    def set_all(self, group: Group) -> None:
        """Change several values in one step."""
        if not group:
            return  # readers take an empty slot for the end of the list
        slot = self.next_group
        slot.group = group
        for key, write in group.items():
            self.set(key, write)
        slot.following = self.next_group = GroupSlot()
