"""How is a lookup served from memory?

`LookupIndex` is told what to show for each instance, and decides nothing about it. Its `commit`
replaces the `Snapshot` of each changed service. Snapshots never change, so any
thread may read them.

An instance is `Shown` in one of two forms: as an `Instance`, or, while nobody looks up its service,
as a `PackedInstance`, which keeps only the bytes of its record. `unpacked` accepts both.

    _lookup_index  the precomputed result for each service, and suggestions for misspelled names
    _snapshots     the results for one service at one moment
    _packed        which instances stay bytes, and how they are unpacked
    _suspects      marks the instances of owners that are in doubt
"""

from ._lookup_index import LookupIndex as LookupIndex, Spellings as Spellings, bare as bare
from ._packed import (
    FRESH as FRESH,
    PackedInstance as PackedInstance,
    PackedRecords as PackedRecords,
    Shown as Shown,
    unpacked as unpacked,
)
from ._snapshots import DegradedAnswers as DegradedAnswers, Snapshot as Snapshot
