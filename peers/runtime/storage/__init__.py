"""A peer's data directory, with its epoch and the registry."""

from ._data_directory import (
    DataDirectory as DataDirectory,
    kept_address as kept_address,
    kept_mesh as kept_mesh,
    kept_name as kept_name,
    kept_sign as kept_sign,
)
from ._database import (
    RegistryFile as RegistryFile,
    UnusableFile as UnusableFile,
)
from ._disk_writer import DiskWriter as DiskWriter
from ._opening import (
    EarlierLife as EarlierLife,
    Worker as Worker,
    open_file as open_file,
    read_copy as read_copy,
)
from ._unmerged import UnmergedData as UnmergedData
