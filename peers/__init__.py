"""A running peer: sockets, disk, the registry as users see it, HTTP."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .balancing.policies import (
        Policy as Policy,
        PolicyName as PolicyName,
        RoundRobin as RoundRobin,
        WeightedRandom as WeightedRandom,
    )
    from .model import (
        METADATA_VALUE_LENGTH as METADATA_VALUE_LENGTH,
        RECORD_BYTES as RECORD_BYTES,
        BadInput as BadInput,
        Changed as Changed,
        CheckRun as CheckRun,
        CheckState as CheckState,
        ConfigError as ConfigError,
        Conflict as Conflict,
        GossamerError as GossamerError,
        HistoryEvent as HistoryEvent,
        IdTaken as IdTaken,
        Instance as Instance,
        InstanceStatus as InstanceStatus,
        KeyValue as KeyValue,
        KnownStatus as KnownStatus,
        Lookup as Lookup,
        MemberInfo as MemberInfo,
        NoInstanceError as NoInstanceError,
        NotFound as NotFound,
        Override as Override,
        PartedMember as PartedMember,
        PeerInfo as PeerInfo,
        Preserved as Preserved,
        Reason as Reason,
        Registration as Registration,
        RegistryConfig as RegistryConfig,
        ServiceList as ServiceList,
        ServiceSummary as ServiceSummary,
        TooLarge as TooLarge,
        Traffic as Traffic,
        Unavailable as Unavailable,
        WaitTimeout as WaitTimeout,
        WrongLoop as WrongLoop,
        format_address as format_address,
        parse_address as parse_address,
    )
    from .model.broadcasts import Broadcast as Broadcast
    from .model.distances import Distances as Distances
    from .model.queries import Query as Query, QueryResult as QueryResult
    from .model.regions import RegionInfo as RegionInfo
    from .runtime.encryption import (
        KeyActions as KeyActions,
        ValueKeys as ValueKeys,
        make_key as make_key,
        read_key_file as read_key_file,
        write_key_file as write_key_file,
    )
    from .runtime.health import (
        Check as Check,
        CheckFailed as CheckFailed,
        CheckWarning as CheckWarning,
        CommandCheck as CommandCheck,
        GrpcCheck as GrpcCheck,
        HttpCheck as HttpCheck,
        ProcessCheck as ProcessCheck,
        TcpCheck as TcpCheck,
        UdpCheck as UdpCheck,
    )
    from .runtime.network import (
        Endpoint as Endpoint,
        Network as Network,
        SocketNetwork as SocketNetwork,
    )
    from .runtime.peer import (
        BroadcastWatch as BroadcastWatch,
        EventWatch as EventWatch,
        KeyValues as KeyValues,
        KeyWatch as KeyWatch,
        Peer as Peer,
        Watch as Watch,
        open_peer as open_peer,
    )
    from .runtime.settings import PeerConfig as PeerConfig, read_toml as read_toml
    from .sdk.async_view import as_async as as_async
    from .sdk.embedding import (
        ThreadedPeer as ThreadedPeer,
        run_in_thread as run_in_thread,
        start_peer as start_peer,
    )
    from .sdk.protocols import (
        AsyncHandle as AsyncHandle,
        AsyncView as AsyncView,
        Handle as Handle,
    )
    from .state.registry import Registry as Registry
    from .state.subscribers import Subscription as Subscription
    from .system.process import (
        collect_rarely as collect_rarely,
        take_descriptors as take_descriptors,
    )
else:
    # Imported on use: code that imports only the registry, as the simulator does, loads no I/O
    # modules, and short commands load no runtime.
    _HOMES = {
        "sdk.embedding": "ThreadedPeer run_in_thread start_peer",
        "sdk.async_view": "as_async",
        "sdk.protocols": "AsyncHandle AsyncView Handle",
        "runtime.encryption": "KeyActions ValueKeys make_key read_key_file write_key_file",
        "runtime.health": (
            "Check CheckFailed CheckWarning CommandCheck GrpcCheck HttpCheck ProcessCheck "
            "TcpCheck UdpCheck"
        ),
        "model": (
            "BadInput Changed CheckRun CheckState ConfigError Conflict GossamerError "
            "HistoryEvent IdTaken Instance InstanceStatus KeyValue KnownStatus Lookup "
            "METADATA_VALUE_LENGTH MemberInfo NoInstanceError NotFound Override PartedMember "
            "PeerInfo Preserved RECORD_BYTES Reason Registration RegistryConfig ServiceList "
            "ServiceSummary TooLarge Traffic Unavailable WaitTimeout WrongLoop format_address "
            "parse_address"
        ),
        "model.broadcasts": "Broadcast",
        "model.queries": "Query QueryResult",
        "model.distances": "Distances",
        "model.regions": "RegionInfo",
        "runtime.network": "Endpoint Network SocketNetwork",
        "runtime.peer": "BroadcastWatch EventWatch KeyValues KeyWatch Peer Watch open_peer",
        "system.process": "collect_rarely take_descriptors",
        "state.registry": "Registry",
        "state.subscribers": "Subscription",
        "balancing.policies": "Policy PolicyName RoundRobin WeightedRandom",
        "runtime.settings": "PeerConfig read_toml",
    }
    _LAZY = {name: home for home, names in _HOMES.items() for name in names.split()}

    def __getattr__(name):
        if name not in _LAZY:
            raise AttributeError(f"module 'gossamer.peers' has no attribute {name!r}")
        from importlib import import_module

        value = getattr(import_module(f"gossamer.peers.{_LAZY[name]}"), name)
        globals()[name] = value
        return value

    def __dir__():
        return sorted({*globals(), *_LAZY})
