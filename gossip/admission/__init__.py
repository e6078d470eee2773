"""Admission: which peers and meshes may meet, by their seeds and mesh ids."""

from ._decision import Step as Step
from ._earlier_mesh import EarlierMesh as EarlierMesh
from ._handshake import Handshake as Handshake, Refusal as Refusal, may_read as may_read
from ._mesh_admission import SEEDS_FIRST as SEEDS_FIRST, MeshAdmission as MeshAdmission
from ._mesh_ids import MeshIds as MeshIds, are_strange as are_strange
from ._seed_wait import SeedWait as SeedWait
from ._seeds import (
    Absence as Absence,
    Given as Given,
    Resolved as Resolved,
    Seeds as Seeds,
    as_given as as_given,
)
from ._split_orders import SplitOrders as SplitOrders
from ._visits import MeshVisits as MeshVisits
