"""Joining a mesh, healing a partition, and merging or splitting meshes."""

from ._join_diagnosis import Search as Search
from ._joining import Exclusion as Exclusion, Joining as Joining
from ._mesh_merge import Merging as Merging
from ._partition_healing import PartitionHealing as PartitionHealing
from ._split import (
    TOGETHER as TOGETHER,
    CallResult as CallResult,
    Parting as Parting,
    PartingCall as PartingCall,
    Partings as Partings,
    Trouble as Trouble,
    farewell as farewell,
)
