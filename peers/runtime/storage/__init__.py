"""A peer's data directory, with its epoch and the registry."""

from ._data_directory import (
    DataDirectory as DataDirectory,
    kept_mesh as kept_mesh,
    kept_name as kept_name,
    kept_sign as kept_sign,
    read_mesh_ids as read_mesh_ids,
)
from ._database import (
    KeptPart as KeptPart,
    PartChange as PartChange,
    RegistryFile as RegistryFile,
    StoredState as StoredState,
    UnusableFile as UnusableFile,
    WriteBatch as WriteBatch,
)
from ._disk_writer import DiskWriter as DiskWriter
from ._local_metadata import Definitions as Definitions
from ._opening import EarlierLife as EarlierLife, Worker as Worker, open_file as open_file
from ._restored_mesh import RestoredMesh as RestoredMesh
