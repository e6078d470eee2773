"""The token scope that each command and route needs, for the generated references.

A peer checks scopes by operation, not by route or command, so the code has no such list.
`tests/test_references.py` and `test_all_routes.py` compare this one with a peer's refusals.
"""

import re
from typing import Final

_COMMANDS: Final = {
    "read": "lookup, services, instances, watch, events, members, rtt, regions, info, top, checks,"
    " render, haproxy sync, agent-check, broadcasts, maintenance list, keys list,"
    " simulate from-mesh",
    "register:SERVICE": "register, heartbeat, deregister, report, drain, undrain",
    "read register:SERVICE": "exec, import, status",
    "read traffic:SERVICE": "traffic, canary",
    "kv:read:KEY": "kv export, kv get, kv history, kv ls, kv watch",
    "kv:write:KEY": "kv delete, kv import, kv put",
    "broadcast:NAME": "broadcast, query",
    "operate": "accept-loss, join, leave, part, forget, maintenance off, maintenance on, reload,"
    " snapshot restore, debug, keys add, keys remove, keys use, reachability",
    "": "ready, sidecar, xds bootstrap",
}
COMMAND_SCOPES: Final = {
    command: scopes.split()
    for scopes, commands in _COMMANDS.items()
    for command in commands.split(", ")
}
"""The scopes by command, for all that take a token."""

# The first pattern that matches counts.
_ROUTES: Final = {
    r"GET /(|dashboard/.*|health/.*)": "",
    r"GET /v1/settings|POST .*/accept-loss": "operate",
    r"GET /v1/kv.*": "kv:read:KEY",
    r"GET .*|POST /v1/follow": "read",
    r"\w+ /v1/kv.*": "kv:write:KEY",
    r"\w+ /v1/(services/.*|batch)": "register:SERVICE",
    r"POST /v1/(broadcasts|queries)/.*": "broadcast:NAME",
    r".*": "operate",
}


def route_scope(route: str) -> str:
    """Return the scope of a route such as `GET /v1/info`, or "" if it needs no token."""
    return next(scope for pattern, scope in _ROUTES.items() if re.fullmatch(pattern, route))


def scope_kind(scope: str) -> str:
    """Return a scope without its name: `kv:read` for `kv:read:app/`."""
    return ":".join(scope.split(":")[: 2 if scope.startswith("kv:") else 1])
