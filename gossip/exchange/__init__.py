"""Exchanges of state over streams: joining a mesh, healing partitions, repairing differences."""

from gossamer.gossip.state import MissingPart as MissingPart

from ._border import Border as Border, Gate as Gate
from ._exchanges import Exchanges as Exchanges
from ._fetches import Fetches as Fetches, Missing as Missing
from ._healing import PartitionHealing as PartitionHealing
from ._invitations import Invitations as Invitations
from ._joining import Exclusion as Exclusion, Joining as Joining
from ._merging import Merging as Merging
from ._mesh_ids import MeshIds as MeshIds, are_strange as are_strange
from ._orders import Orders as Orders
from ._repair import Contacts as Contacts, Repair as Repair
from ._search import Search as Search
from ._seeds import (
    Absence as Absence,
    EarlierMesh as EarlierMesh,
    Given as Given,
    Resolved as Resolved,
    Seeds as Seeds,
    as_given as as_given,
)
from ._sync import Knowledge as Knowledge, SyncExchange as SyncExchange
