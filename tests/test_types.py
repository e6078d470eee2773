"""Type checkers accept the manual's programs and every handle, and reject wrong calls."""

import ast
import inspect
import os
import re
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest
from real.needed import outside_ci

pytestmark = [pytest.mark.extras, pytest.mark.long, pytest.mark.processes]

ROOT = Path(__file__).resolve().parent.parent

HANDLES = """
from gossamer import AsyncHandle, Handle, Peer, ThreadedPeer, as_async
from gossamer.asyncio import AsyncioPeer
from gossamer.client import AsyncClient, Client, attach
from gossamer.contrib.httpx import async_transport, transport

async def main(peer: Peer, threaded: ThreadedPeer, on_asyncio: AsyncioPeer) -> None:
    attached = attach()
    a: Handle = threaded
    b: Handle = attached
    c: Handle = Client()
    d: AsyncHandle = AsyncClient()
    views: list[AsyncHandle] = [as_async(peer), as_async(threaded), as_async(on_asyncio)]
    async with attached as program:
        (await program.kv.put("a", "b", cas=0)).stamp
        await program.join(["10.0.0.7:7940"])
    a.choose("orders", "round-robin", tag="v2").url()
    (await views[0].choose("orders")).url()
    transport(a).statistics()["orders"]["ejected"]
    async_transport(as_async(attached))
    async_transport(AsyncClient())  # wrong
    attached.find("orders", "1", namespace="staging")
    attached.register_or_replace(attached.find("orders", "1").change(weight=5))
    attached.find(1, 2, 3)  # wrong
    attached.set_status("orders", "1", "SIDEWAYS")  # wrong
    await as_async(attached).find(1, 2)  # wrong
    attached.kv.changed("app/", attached.kv.index)
    e: Handle = AsyncClient()  # wrong
"""
ANY_MODULE = "import typing\ndef __getattr__(name: str) -> typing.Any: ..."
# A fragment may use names that the text around it introduces.
CHECKERS = {
    "mypy": [
        "--check-untyped-defs",
        "--disable-error-code=import-untyped",
        "--disable-error-code=name-defined",
        "--follow-imports=silent",
    ],
    "pyright": ["--pythonpath", sys.executable],
}


def as_program(block):
    """Return a whole program as it is, and a fragment as a function that gets a peer."""
    tree = ast.parse(block)
    code = compile(tree, "block", "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)
    is_async = code.co_flags & inspect.CO_COROUTINE
    has_own_peer = re.search(r"\bpeer =|as peer\b", block)
    if has_own_peer and not is_async:
        return block
    argument = "" if has_own_peer else f"peer: gossamer.{'Peer' if is_async else 'ThreadedPeer'}"
    return f"import gossamer\nasync def example({argument}):\n{textwrap.indent(block, '    ')}"


@outside_ci
@pytest.mark.parametrize("checker", CHECKERS)
def test_only_the_wrong_calls_are_rejected(checker, tmp_path):
    if checker == "pyright" and "GOSSAMER_PYRIGHT" not in os.environ:
        pytest.skip("downloads pyright; make pyright")
    for page in [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]:
        name = re.sub(r"\W", "_", str(page.relative_to(ROOT)))
        # One page's package `shop` would hide another page's shop.py.
        text = re.sub(r"(# shop)/|(from shop)\.", r"\1\2_", page.read_text())
        blocks = re.findall(r"^```python\n(.*?)^```$", text, re.DOTALL | re.MULTILINE)
        for number, block in enumerate(blocks):
            (tmp_path / f"{name}_{number}.py").write_text(as_program(block))
            # Other blocks may import it. Later blocks with this name are variants.
            saved_as = re.match(r"# (\w+\.py)\n", block)
            if saved_as and not (tmp_path / saved_as[1]).exists():
                (tmp_path / saved_as[1]).write_text(block)
    (tmp_path / "sqlalchemy").mkdir()
    for module in "pandas", "psycopg", "sqlalchemy/__init__", "sqlalchemy/exc":
        (tmp_path / f"{module}.py").write_text(ANY_MODULE)  # no extra installs them
    (tmp_path / "calls.py").write_text(HANDLES)
    (tmp_path / "pyrightconfig.json").write_text('{"reportUndefinedVariable": false}')
    command = [sys.executable, "-m", checker, *CHECKERS[checker], "."]
    output = subprocess.run(
        command, cwd=tmp_path, capture_output=True, text=True, timeout=220, check=False
    ).stdout
    rejected = set(re.findall(r"(\w+\.py:\d+):(?:\d+ -)? error", output))
    lines = enumerate(HANDLES.splitlines(), 1)
    assert rejected == {f"calls.py:{number}" for number, line in lines if "# wrong" in line}, output
