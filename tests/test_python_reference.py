"""The Python reference has each method of the handles with its arguments, and its examples run."""

import asyncio
import re

import pytest
from manual import code_blocks, manual_page
from python_reference import OUTLINES
from python_reference.methods import HANDLES
from releases.surface import signature

from gossamer import Handle
from gossamer.peers.sdk.protocols import KeyValueHandle
from gossamer.testing import asyncio_mesh, memory_mesh

_PAGE = manual_page("python-peer.md")
_ENTRIES = re.findall(r"(?ms)^### `(?!gossamer)(\S+)`$(.*?)(?=^##|\Z)", _PAGE.read_text())


def public_members(handle, store):
    return {
        prefix + name: getattr(owner, name)
        for prefix, owner in (("", handle), ("kv.", store))
        for name in dir(owner)
        if not name.startswith("_")
    }


def test_each_member_of_a_handle_is_described_once():
    members = {name for classes in HANDLES.values() for name in public_members(*classes)}
    in_prose = {"kv", "config"}
    assert sorted(name for name, _ in _ENTRIES) == sorted(members - in_prose)


def test_each_shared_method_is_described_with_each_argument():
    entries = dict(_ENTRIES)
    for name, method in public_members(Handle, KeyValueHandle).items():
        if callable(method):
            described = set(re.findall(r"(?m)^- `(\w+)`: \S", entries[name]))
            assert set(signature(method, bound=False).parameters) <= described, name
            assert "Handles: all." in entries[name], name


def test_an_entry_names_the_handles_that_take_no_timeout():
    entries = dict(_ENTRIES)
    assert "*With trio: no `timeout`" in entries["drain"]
    assert "*With trio, attached, remote, `as_async`: no `timeout`" in entries["part"]
    assert "no `timeout`" not in entries["query"]


def test_each_attribute_is_explained():
    pages = "".join(manual_page(outline.name).read_text() for outline in OUTLINES)
    unexplained = re.findall(r"(?m)^\| `(\w+)` .*\|  \|$", pages)
    assert not unexplained, "give each a docstring, and run `make references`"


@pytest.mark.long
def test_the_watch_on_keys_runs_under_asyncio():
    (example,) = (block for block in code_blocks(_PAGE, "python") if "async def" in block)
    printed = []

    async def main():
        async with asyncio_mesh(1) as mesh:
            peer = mesh.peers[0]

            def print_and_stop(*values):
                printed.append(values)
                peer.abort()

            names = {"print": print_and_stop}
            exec(example, names)
            peer.kv.put("app/mode", "fast")
            await names["follow"](peer)

    asyncio.run(main())
    assert printed == [("app/mode", "fast")]


@pytest.mark.long
def test_the_examples_run_in_their_order(capsys):
    with memory_mesh(1) as mesh:
        exec("\n".join(code_blocks(_PAGE, "python")), {"peer": mesh.peers[0]})
    assert {"['orders']", "1 instances", "b'prices'"} <= set(capsys.readouterr().out.splitlines())
