"""Clients for programs that use a peer of another process."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._attached import (
        AsyncAttachedPeer as AsyncAttachedPeer,
        AttachedPeer as AttachedPeer,
        attach as attach,
    )
    from ._attached_kv import (
        AttachedKeyValues as AttachedKeyValues,
    )
    from ._attached_streams import (
        AttachedBroadcastWatch as AttachedBroadcastWatch,
    )
    from ._attachment_state import (
        AttachedWatch as AttachedWatch,
    )
    from ._clients import (
        AsyncClient as AsyncClient,
        AsyncClientKeyValues as AsyncClientKeyValues,
        Client as Client,
        ClientKeyValues as ClientKeyValues,
    )
    from ._failover import (
        AccessDenied as AccessDenied,
        NoAnswer as NoAnswer,
        Unreachable as Unreachable,
    )
    from ._watches import (
        AsyncClientBroadcastWatch as AsyncClientBroadcastWatch,
        AsyncClientEventWatch as AsyncClientEventWatch,
        AsyncClientKeyWatch as AsyncClientKeyWatch,
        AsyncClientWatch as AsyncClientWatch,
        ClientBroadcastWatch as ClientBroadcastWatch,
        ClientEventWatch as ClientEventWatch,
        ClientKeyWatch as ClientKeyWatch,
        ClientWatch as ClientWatch,
    )
else:
    # Imported on use: an attached program needs no httpx.
    _HOMES = {
        "_attached": "AsyncAttachedPeer AttachedPeer attach",
        "_attached_streams": "AttachedBroadcastWatch",
        "_attached_kv": "AttachedKeyValues",
        "_attachment_state": "AttachedWatch",
        "_failover": "AccessDenied NoAnswer Unreachable",
        "_clients": "AsyncClient AsyncClientKeyValues Client ClientKeyValues",
        "_watches": (
            "AsyncClientEventWatch AsyncClientKeyWatch AsyncClientWatch ClientEventWatch "
            "ClientKeyWatch ClientWatch AsyncClientBroadcastWatch ClientBroadcastWatch"
        ),
    }
    _LAZY = {name: home for home, names in _HOMES.items() for name in names.split()}
    __all__ = tuple(_LAZY)

    def __getattr__(name):
        if name not in _LAZY:
            raise AttributeError(f"module 'gossamer.client' has no attribute {name!r}")
        from importlib import import_module

        if _LAZY[name] in {"_clients", "_watches"}:
            from gossamer._libraries import needs_extra

            with needs_extra("gossamer.client", "httpx"):
                import_module("httpx")
        value = globals()[name] = getattr(import_module(f"{__name__}.{_LAZY[name]}"), name)
        return value

    def __dir__():
        return sorted({*globals(), *_LAZY})
