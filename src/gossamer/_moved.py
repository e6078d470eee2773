"""Keeps earlier module paths importable, since the pickles of users contain them.

`gossamer/__init__.py` imports this file only when Python does not find one of our modules.
An earlier path gives an empty module that forwards to the present one. It has no folder, or Python
would find the present files in it, and run them a second time under the earlier name.
"""

from importlib import import_module
from importlib.abc import Loader
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from types import ModuleType

_PEERS = "gossamer.peers."
# Earlier and present paths in peers/. A file that is not listed has moved with its package.
_MOVED = {
    "balancing._balancer": "balancing.balancer._balancer",
    "client": "sdk.client",
    "client._attempts": "sdk.client._failover",
    "embedding": "sdk.embedding",
    "embedding._methods": "sdk.embedding._proxies",
    "catalog": "model.api",
    "catalog._catalog": "model.api._protocols",
    "encryption": "runtime.encryption",
    "encryption._key_decisions": "runtime.encryption._signed_key_orders",
    "health": "runtime.health",
    "health._check": "runtime.health._base",
    "model._traffic": "model._traffic_rules",
    "peer": "runtime.peer",
    "peer._watch": "runtime.peer._watches",
    "selection": "balancing.policies",
    "settings": "runtime.settings",
    "settings._fields": "runtime.settings._validation",
    "testing": "sdk.testing",
}
_PATHS = {_PEERS + earlier: _PEERS + present for earlier, present in sorted(_MOVED.items())} | {
    "gossamer.gossip.basis": "gossamer.gossip.util",
    "gossamer.gossip.replication._own_part": "gossamer.gossip.replication._local_state",
    "gossamer.simulations.report._report": "gossamer.simulations.report._results",
}


class _Forwarder(Loader):
    def __init__(self, present: str) -> None:
        self._present = present

    def exec_module(self, module: ModuleType) -> None:
        present = import_module(self._present)
        vars(module)["__getattr__"] = lambda name: getattr(present, name)


def earlier_spec(name: str) -> ModuleSpec | None:
    """Return how to import an earlier path; None if there was no such module."""
    package, _, file = name.rpartition(".")
    present = _PATHS.get(name)
    if present is None and package in _PATHS:
        present = f"{_PATHS[package]}.{file}"
    found = None if present is None else find_spec(present)
    if found is None:
        return None
    is_package = found.submodule_search_locations is not None
    return ModuleSpec(name, _Forwarder(found.name), is_package=is_package)
