"""Joining a mesh, healing a partition, and merging or splitting meshes."""

from ._join_diagnosis import JoinDiagnosis as JoinDiagnosis
from ._joining import Joining as Joining, JoinRefusal as JoinRefusal
from ._late_owners import LateOwners as LateOwners
from ._mesh_merge import MeshMerge as MeshMerge
from ._partition_healing import PartitionHealing as PartitionHealing
from ._siblings import Siblings as Siblings
from ._split import (
    TOGETHER as TOGETHER,
    CallResult as CallResult,
    SplitCall as SplitCall,
    SplitCoordinator as SplitCoordinator,
    SplitFailure as SplitFailure,
    SplitProgress as SplitProgress,
    farewell as farewell,
)
from ._young_mesh import FOUND_WITHIN as FOUND_WITHIN, YoungMesh as YoungMesh
