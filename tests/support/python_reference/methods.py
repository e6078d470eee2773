"""One entry for a method that several kinds of handles have."""

import inspect
import tomllib
from inspect import Parameter
from pathlib import Path

from gossamer import AsyncView, KeyValues, Peer, ThreadedPeer
from gossamer.asyncio import AsyncioPeer
from gossamer.client import AttachedKeyValues, AttachedPeer, Client, ClientKeyValues
from gossamer.peers.model.api._operation_rules import DIFFERENCES
from gossamer.peers.sdk.embedding._blocking import ThreadedKeyValues
from gossamer.peers.sdk.embedding.on_asyncio import AsyncioKeyValues
from gossamer.peers.sdk.protocols import AsyncKeyValueHandle

from .markdown import argument_list, parameters_of, signature_block, split_docstring, type_text

# The class of each kind of handle, and that of its `kv`.
HANDLES = {
    "trio": (Peer, KeyValues),
    "thread": (ThreadedPeer, ThreadedKeyValues),
    "asyncio": (AsyncioPeer, AsyncioKeyValues),
    "attached": (AttachedPeer, AttachedKeyValues),
    "remote": (Client, ClientKeyValues),
    "`as_async`": (AsyncView, AsyncKeyValueHandle),
}
_ARGUMENTS = tomllib.loads(Path(__file__).with_name("arguments.toml").read_text("utf-8"))
_TIMEOUT = Parameter("timeout", Parameter.KEYWORD_ONLY, default=None, annotation=float | None)


def _differences(name):
    return [difference for difference in DIFFERENCES if name in difference.operations.split()]


def _implementations(name):
    """Return the method of each kind of handle that has it."""
    absent = " ".join(row.handles for row in _differences(name) if row.is_absent).split()
    attribute = name.removeprefix("kv.")
    classes = {kind: pair[attribute != name] for kind, pair in HANDLES.items()}
    return {
        kind: getattr(owner, attribute)
        for kind, owner in classes.items()
        if hasattr(owner, attribute) and kind not in absent
    }


def _parameters(method, implementations):
    """Return the arguments of a method, with those that only the handles outside trio add."""
    parameters = parameters_of(method)
    view = parameters_of(implementations.get("`as_async`", method))
    parameters |= {name: view[name] for name in ("durable", "replicas") if name in view}
    if inspect.iscoroutinefunction(method) and "thread" in implementations:
        parameters.setdefault("timeout", _TIMEOUT)
    return parameters


def _without_timeout(method, implementations):
    """Return the kinds of handles that lack the `timeout` in the entry's signature."""
    if not inspect.iscoroutinefunction(method) or "thread" not in implementations:
        return []
    arguments = {kind: parameters_of(function) for kind, function in implementations.items()}
    if "kwargs" in arguments.get("attached", ()):  # it forwards the request of a client
        arguments["attached"] = arguments["remote"]
    return [kind for kind, names in arguments.items() if "timeout" not in names]


def _availability(name, method, implementations):
    kinds = "all" if len(implementations) == len(HANDLES) else ", ".join(implementations)
    lines = [f"*Handles: {kinds}.*"]
    if inspect.iscoroutinefunction(method):
        lines.append("*Await it on an event loop.*")
    lines += [
        f"*With {row.handles.replace(' ', ' and ')}: {row.why}.*"
        for row in _differences(name)
        if not row.is_absent and "`timeout`" not in row.why
    ]
    if without_timeout := _without_timeout(method, implementations):
        lines.append(f"*With {', '.join(without_timeout)}: no `timeout`.*")
    return "\n".join(lines)


def describe_method(name):
    implementations = _implementations(name)
    method = next(iter(implementations.values()))
    text, documented = split_docstring(method)
    yield f"### `{name}`"
    if isinstance(method, property):
        hint = inspect.signature(method.fget).return_annotation
        yield f"```py\npeer.{name}: {type_text(hint)}\n```"
        yield text
    else:
        parameters = _parameters(method, implementations)
        result = _ARGUMENTS["results"].get(name, inspect.signature(method).return_annotation)
        yield signature_block(f"peer.{name}", parameters.values(), result)
        yield text
        if implementations.keys() != {"trio"}:
            known = _ARGUMENTS["common"] | documented | _ARGUMENTS["methods"].get(name, {})
            undescribed = parameters.keys() - known.keys()
            assert not undescribed, f"describe {undescribed} of {name} in arguments.toml"
            yield argument_list({argument: known[argument] for argument in parameters})
    yield _availability(name, method, implementations)
