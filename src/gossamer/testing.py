"""For your tests of programs that embed a peer: meshes in memory, and instances without a peer."""

from gossamer.peers.sdk.testing import (
    AsyncioMesh,
    MemoryMesh,
    Opening,
    ThreadedMesh,
    asyncio_mesh,
    make_instance,
    memory_mesh,
)

__all__ = [
    "AsyncioMesh",
    "MemoryMesh",
    "Opening",
    "ThreadedMesh",
    "asyncio_mesh",
    "make_instance",
    "memory_mesh",
]
