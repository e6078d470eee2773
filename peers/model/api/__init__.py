"""The operations of a peer, as its interfaces use them.

Fronts see only these protocols, and not the runtime, the protocol core or the keys.
"""

# Fronts have these from here: they import nothing of the core.
from gossamer.gossip import (
    Address as Address,
    BoundedMap as BoundedMap,
    Coordinate as Coordinate,
    Distribution as Distribution,
    Kind as Kind,
    Metric as Metric,
    Statistic as Statistic,
    compose as compose,
    counter as counter,
    family as family,
    gauge as gauge,
    measured as measured,
    the_command as the_command,
    the_setting as the_setting,
)

from ._expected import CAS_WITHIN as CAS_WITHIN, Expected as Expected, expect_stamp as expect_stamp
from ._key_value_access import (
    ChangedKeys as ChangedKeys,
    KeyListing as KeyListing,
    KeyValueAccess as KeyValueAccess,
    StoredValue as StoredValue,
    as_stored as as_stored,
)
from ._keyword_arguments import (
    CasFields as CasFields,
    DeregisterFields as DeregisterFields,
    EndFields as EndFields,
    OverrideFields as OverrideFields,
    PutAllFields as PutAllFields,
    PutFields as PutFields,
    StatusFields as StatusFields,
    ValueFields as ValueFields,
)
from ._namespaced import unguarded as unguarded, within as within
from ._operating import (
    Front as Front,
    KeyManagement as KeyManagement,
    Operator as Operator,
    ReloadJson as ReloadJson,
    Settings as Settings,
    Source as Source,
    SourceCatalog as SourceCatalog,
    SourceLink as SourceLink,
)
from ._operation_rules import (
    DIFFERENCES as DIFFERENCES,
    KEY_VALUES as KEY_VALUES,
    MESH_KEYS as MESH_KEYS,
    PEER as PEER,
    WATCH as WATCH,
    Operation as Operation,
    Operations as Operations,
    Runs as Runs,
    Scope as Scope,
)
from ._protocols import (
    Broadcasting as Broadcasting,
    BroadcastStream as BroadcastStream,
    Catalog as Catalog,
    Changing as Changing,
    Condition as Condition,
    HistoryWatch as HistoryWatch,
    InstanceOutline as InstanceOutline,
    LookupWatch as LookupWatch,
    NameWatch as NameWatch,
    Reading as Reading,
    RegionWatch as RegionWatch,
    WatchOf as WatchOf,
    register_lasting as register_lasting,
)
