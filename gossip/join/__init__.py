"""Joining a mesh, healing a partition, and merging or splitting meshes."""

from ._healing import PartitionHealing as PartitionHealing
from ._joining import Exclusion as Exclusion, Joining as Joining
from ._merging import Merging as Merging
from ._partings import (
    TOGETHER as TOGETHER,
    CallResult as CallResult,
    Parting as Parting,
    PartingCall as PartingCall,
    Partings as Partings,
    Trouble as Trouble,
    farewell as farewell,
)
from ._search import Search as Search
