"""Files that are read and replaced as a whole, also those with secrets."""

from ._disk_waits import waiting_for_disk as waiting_for_disk, waits_for_disk as waits_for_disk
from ._safe_files import (
    SecretFiles as SecretFiles,
    locked_directory as locked_directory,
    make_directory as make_directory,
    read_file as read_file,
    remove_leftovers as remove_leftovers,
    scratch_directory as scratch_directory,
    sync_directory as sync_directory,
    write_whole as write_whole,
    writing_whole as writing_whole,
)
