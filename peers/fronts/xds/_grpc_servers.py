"""The listener of a gRPC server that is configured by xDS (gRFC A36).

Such a server serves only when it has a listener for its address. This one lets it answer every
call; it does not register the server.
"""

from typing import Any

from ._messages import HttpConnectionManager, Listener, Router


def listener_for_server(name: str, host: str, port: int) -> Any:
    """Return the listener; a server refuses one with another address than its own."""
    manager = HttpConnectionManager()
    manager.http_filters.add(name="router").typed_config.Pack(Router())
    route = manager.route_config.virtual_hosts.add(name="all", domains=["*"]).routes.add()
    route.match.prefix = ""
    route.non_forwarding_action.SetInParent()
    listener = Listener(name=name, traffic_direction="INBOUND")
    address = listener.address.socket_address
    address.address, address.port_value = host, port
    only = listener.default_filter_chain.filters.add(name="manager")
    only.typed_config.Pack(manager, deterministic=True)
    return listener
