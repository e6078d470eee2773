"""For your tests of programs that embed a peer: meshes in memory, and instances without a peer."""

from gossamer.gossip import set_module

from ._instance import InstanceFields as InstanceFields, make_instance as make_instance
from ._mesh import MemoryMesh as MemoryMesh
from ._open import Opening as Opening, asyncio_mesh as asyncio_mesh, memory_mesh as memory_mesh
from ._remote import AsyncioMesh as AsyncioMesh, ThreadedMesh as ThreadedMesh

set_module("gossamer.testing", AsyncioMesh, MemoryMesh, Opening, ThreadedMesh)
