"""The key-value store, free of I/O.

From `put` to the wire, and from a received record to `get`:

    _store       the methods for users; passes received records and events to the objects below
    _writer      checks the room, and publishes writes with the pieces of large values
    _writes      the record of one write, with the writes that its writer had seen
    _pieces      the records of large values
    _keyspace    all keys with their writes, and the values that readers get
    _merge       which writes of a key are kept, the same at all peers
    _ephemeral   keys that end with an instance
    _placement   which peer has which record in its part
    _recovery    the writes of an earlier life, and of this peer's disk
    _notices     tells the others that a disk has keys which they may lack
    _eviction    makes room in a full part; deletions are then packed (_packed)
"""

from ._record_format import FAMILY as FAMILY, records_tied_to_namespace as records_tied_to_namespace
from ._store import FAMILIES as FAMILIES, KeyValueStore as KeyValueStore
