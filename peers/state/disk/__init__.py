"""What a peer writes to its disk and restores from it, without I/O.

`Disk` is the interface. `runtime/storage` implements it with files, and `memory` without.
"""

from ._content import (
    KeptPart as KeptPart,
    PartChange as PartChange,
    StoredState as StoredState,
    WriteBatch as WriteBatch,
)
from ._identity import (
    StoredIdentity as StoredIdentity,
    epoch_file as epoch_file,
    mesh_file as mesh_file,
    read_mesh_ids as read_mesh_ids,
)
from ._journal import (
    SIGN_INTERVAL as SIGN_INTERVAL,
    WRITE_DELAY as WRITE_DELAY,
    Disk as Disk,
    Journal as Journal,
)
from ._local_metadata import (
    CHECKS as CHECKS,
    NOOPS as NOOPS,
    UNPLACED as UNPLACED,
    Definitions as Definitions,
    key_records as key_records,
    mesh_of as mesh_of,
    unplaced_age as unplaced_age,
)
from ._restored_mesh import RestoredMesh as RestoredMesh
from ._saved_state import SavedState as SavedState, disk_age as disk_age
