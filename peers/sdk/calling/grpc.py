"""Channels for grpcio that call a service by name, without xDS.

grpcio has no API for name resolvers, but it accepts a fixed list of addresses.

1. For each call, the registry chooses a *group* of instances (`grpc_targets.py`).
2. A *real* channel to the whole group chooses the instance (`grpc_pool.py`). Only gRPC knows
   whether a call was sent, so we repeat none. With a channel for each instance, gRPC's retry policy
   would repeat a call at the dead one.
3. A real channel never gets `wait_for_ready`, since it would wait at addresses that are gone. The
   call waits here until its group is connected (`grpc_sync.py`, `grpc_aio.py`).
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from .grpc_targets import Resolver
from .service_calls import AnyPeer

_NEEDS_GRPCIO = "gossamer.contrib.grpc needs grpcio: pip install 'grpcio>=1.84'"
try:
    import grpc

    from .grpc_aio import AsyncChannel
    from .grpc_pool import ChannelSettings
    from .grpc_sync import SyncChannel
except ModuleNotFoundError as error:
    raise ModuleNotFoundError(_NEEDS_GRPCIO, name=error.name) from error
# The channels use its internals, and no extra makes an installer enforce this floor.
if [int(number) for number in grpc.__version__.split(".")[:2]] < [1, 84]:
    raise ImportError(_NEEDS_GRPCIO)


def channel(
    peer: AnyPeer,
    service: str,
    *,
    port: str | None = None,
    credentials: grpc.ChannelCredentials | None = None,
    options: Sequence[tuple[str, Any]] | None = None,
    compression: grpc.Compression | None = None,
    namespace: str | None = None,
    region: str | None = None,
    tag: str | Iterable[str] | None = None,
    metadata: Mapping[str, str] | None = None,
    subset: int | None = None,
) -> grpc.Channel:
    """Return a gRPC channel to the instances of a service.

        stock = StockStub(channel(peer, "stock"))

    It connects at its first use, and threads may share it. Without an instance, a call ends as
    `UNAVAILABLE`. Raises `BadInput` that names the argument.

    Arguments:
      peer: Any embedded or attached peer, or the handle of a web helper.
      service: A name in `namespace`, or a full name such as `staging/stock`.
      port: The name of the port to call; instances without it are skipped. Without it, calls go to
        the main port.
      credentials: Turns on TLS. The certificate must have the service's name, or that of the option
        `grpc.default_authority`.
      options: gRPC's channel options, such as a retry policy.
      compression: gRPC's default compression for calls.
      namespace: The namespace of the service; `""` is the default one. Without it, that of your web
        helper, or else `GOSSAMER_NAMESPACE`.
      region: The only region to call, or `*` for all. Without it, calls stay in your own, unless
        the traffic rule `failover` says otherwise.
      tag: Selects instances by one tag or several, as in `peer.lookup`.
      metadata: Selects instances by their metadata, as in `peer.lookup`; it is not sent with calls.
      subset: The largest number of instances to connect to; a canary's are counted apart.
    """
    resolver = Resolver(
        peer, service, port,
        namespace=namespace, region=region, tag=tag, metadata=metadata, subset=subset,
    )  # fmt: skip
    return SyncChannel(resolver, ChannelSettings(service, credentials, options, compression))


def async_channel(
    peer: AnyPeer,
    service: str,
    *,
    port: str | None = None,
    credentials: grpc.ChannelCredentials | None = None,
    options: Sequence[tuple[str, Any]] | None = None,
    compression: grpc.Compression | None = None,
    namespace: str | None = None,
    region: str | None = None,
    tag: str | Iterable[str] | None = None,
    metadata: Mapping[str, str] | None = None,
    subset: int | None = None,
    interceptors: Sequence[grpc.aio.ClientInterceptor] | None = None,
) -> grpc.aio.Channel:
    """Return a channel for `grpc.aio`, with the arguments of `channel`, and gRPC's `interceptors`.

    It needs no event loop until its first use, and serves one loop at a time.
    """
    resolver = Resolver(
        peer, service, port,
        namespace=namespace, region=region, tag=tag, metadata=metadata, subset=subset,
    )  # fmt: skip
    settings = ChannelSettings(service, credentials, options, compression)
    return AsyncChannel(resolver, settings, tuple(interceptors or ()))
