"""Peers of earlier versions, which cannot show large instances (../../records/_large.py).

Such a peer does not learn that an instance has grown, if another owner still has its earlier
record. So the owner of the large record ends the earlier one with a removal, which all versions
read. An owner that is here and knows large instances needs none: its record follows the later one.
"""

from gossamer.gossip import Capability
from gossamer.peers.model import OWN_SOURCES
from gossamer.peers.state.records import InstanceKey, Record, Replication, fits_earlier_family
from gossamer.peers.state.registry.entries import Entry
from gossamer.peers.state.registry.view import RegistryView


def shows_large(mesh: Replication, name: str) -> bool:
    """Whether a member can show large instances, as far as this peer knows."""
    member = mesh.members.get(name)
    return member is None or Capability.LARGE_INSTANCES in member.capabilities


def outgrown_owner(
    mesh: Replication, view: RegistryView, subject: InstanceKey, entry: Entry, mine: Record
) -> str | None:
    """Return an owner whose record earlier peers would show in place of a large own one."""
    for name, theirs in entry.records.items():
        if theirs.stamp >= mine.stamp or name == mine.lives_with or entry.has_ended(theirs):
            continue
        is_same = theirs.place == mine.place or (theirs.permanent and mine.permanent)
        # A file or a container would register its instance again.
        is_defined = theirs.source != "process" and theirs.source in OWN_SOURCES
        if not is_same or is_defined or (view.is_here(name) and shows_large(mesh, name)):
            continue
        has_grown = fits_earlier_family(subject, theirs) and not fits_earlier_family(subject, mine)
        if has_grown and not all(shows_large(mesh, each) for each in mesh.members):
            return name
    return None
