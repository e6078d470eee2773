"""Reads another registry, and decides which of its instances to copy into the mesh."""

from ._entries import ForeignEntry as ForeignEntry, Key as Key, Listing as Listing
from ._eureka import (
    Away as Away,
    ForeignRegistry as ForeignRegistry,
    Servers as Servers,
    read_servers as read_servers,
)
from ._eureka_listing import ForeignListing as ForeignListing, Unreadable as Unreadable
from ._instance_copies import LEASE as LEASE, Copies as Copies, is_copy as is_copy
