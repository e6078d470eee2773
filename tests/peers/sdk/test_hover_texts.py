"""Each method of a handle has a docstring in the source, where editors read it.

Many methods get their full text only at run time. They repeat the first line of `Peer`'s.
"""

import ast
import inspect
from functools import cache
from itertools import pairwise
from pathlib import Path

import pytest

from gossamer import EventWatch, KeyValues, Peer

_SDK = Path(__file__).parents[3] / "peers/sdk"
# The class whose texts they repeat, and the classes of the handles by file.
_CLASSES = {
    Peer: {
        "protocols.py": "Handle AsyncHandle AsyncView",
        "embedding/_peer_methods.py": "PeerMethods",
        "embedding/_blocking.py": "ThreadedPeer",
        "embedding/on_asyncio.py": "AsyncioPeer",
        "client/_clients.py": "_Methods Client AsyncClient",
        "client/_attached.py": "AttachedPeer AsyncAttachedPeer",
        "client/_attached_mesh.py": "AttachedMesh",
        "client/_attached_services.py": "AttachedServices",
    },
    KeyValues: {
        "protocols.py": "KeyValueHandle AsyncKeyValueHandle",
        "embedding/_peer_methods.py": "RemoteKeyValues",
        "embedding/_blocking.py": "ThreadedKeyValues",
        "embedding/on_asyncio.py": "AsyncioKeyValues",
        "client/_clients.py": "_KeyMethods ClientKeyValues AsyncClientKeyValues",
        "client/_attached_kv.py": "_KeyValueMethods AttachedKeyValues AwaitedKeyValues",
    },
    EventWatch: {"embedding/_peer_methods.py": "WatchMethods EventWatchMethods"},
}
_CASES = [
    pytest.param(original, file, name, id=name)
    for original, files in _CLASSES.items()
    for file, names in files.items()
    for name in names.split()
]
# `leave` does something else at each kind of handle, and `Peer.config` is a plain attribute.
_OWN_TEXTS = {"leave", "config"}


@cache
def class_bodies(file):
    module = ast.parse((_SDK / file).read_text())
    return {node.name: node.body for node in module.body if isinstance(node, ast.ClassDef)}


def members(body):
    """Yield each name that an editor sees, with its docstring, and whether it only forwards."""
    for node, below in pairwise([*body, None]):
        match node:
            case ast.If(test=ast.Name("TYPE_CHECKING")):
                yield from members(node.body)
            case ast.FunctionDef(decorator_list=[ast.Name("overload")]):
                pass  # editors show the text of the implementation
            case ast.FunctionDef() | ast.AsyncFunctionDef():
                is_stub = ast.unparse(node.body[-1]) == "..."
                yield node.name, ast.get_docstring(node), is_stub
            case ast.Assign(value=ast.Call(func=ast.Name("_for_members"))):
                pass  # it only raises AttributeError
            case ast.Assign(targets=[ast.Name(name)], value=ast.Call()):
                yield name, below.value.value if isinstance(below, ast.Expr) else None, True


@pytest.mark.parametrize(("original", "file", "name"), _CASES)
def test_each_public_method_has_its_description(original, file, name):
    for member, text, only_forwards in members(class_bodies(file)[name]):
        if member.startswith("_"):
            continue
        assert text, f"{member} needs a docstring"
        if only_forwards and member not in _OWN_TEXTS:
            summary = text.partition("\n\nExample: ")[0]
            assert summary == inspect.getdoc(getattr(original, member)).partition("\n")[0]
