"""Paths between peers: which packets pass, and whether members reach announced addresses."""

from ._path_faults import Paths as Paths
from ._reachability import OutOfReach as OutOfReach, Reach as Reach, Unreached as Unreached
