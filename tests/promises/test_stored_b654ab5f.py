"""This version opens a data directory of b654ab5f, with namespaces and records of Consul and Nacos.

The peer was killed a second after it gave the responses in `answers.json`.
"""

import json
import tarfile
import time
from collections.abc import Iterator
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import pytest
import trio
from virtual.whole_peers import until

from gossamer import PeerConfig, TcpCheck, open_peer

pytestmark = pytest.mark.sockets

# These depend on the time, on the process or on its ports.
_PASSING = {"verified", "index", "CreateIndex", "ModifyIndex", "lastRefTime", "checksum"}


def _missing(before: Any, now: Any, path: str) -> Iterator[str]:
    """Yield the places at which a response has changed; it may have new fields."""
    if isinstance(before, dict) and isinstance(now, dict):
        for name in before.keys() - _PASSING:
            yield from _missing(before[name], now.get(name, "missing"), f"{path} {name}")
    elif isinstance(before, list) and isinstance(now, list) and len(before) == len(now):
        for old, new in zip(before, now, strict=True):
            yield from _missing(old, new, path)
    elif before != now:
        yield f"{path}: {now!r}, and was {before!r}"


def _read(text: str) -> Any:
    return json.loads(text) if text[:1] in "[{" else text


def _get(address: tuple[str, int], path: str) -> str:
    connection = HTTPConnection(*address, timeout=60)
    connection.request("GET", path)
    text = connection.getresponse().read().decode()
    connection.close()
    return text


async def test_every_interface_answers_as_before(tmp_path: Path, monkeypatch) -> None:
    """Instances, checks, overrides, keys, rules and configurations are there, in each namespace."""

    async def accept(_check, _target):
        return ""

    # A stored TCP check names 10.0.0.6, which is no server of this test.
    monkeypatch.setattr(TcpCheck, "run", accept)
    with tarfile.open(Path(__file__).parent / "stored" / "b654ab5f.tar.xz") as archive:
        archive.extractall(tmp_path)
    stored = json.loads((tmp_path / "answers.json").read_text())
    shift = stored["written_at"] + 60 - time.time()
    anywhere = "127.0.0.1:0"
    config = PeerConfig(
        name="a",
        bind=anywhere,
        profile="local",
        zone="z1",
        data_dir=tmp_path / "a",
        bootstrap_wait=0,
        http=anywhere,
        serve={"consul": anywhere, "nacos": anywhere},
    )
    async with open_peer(config, wall=lambda: time.time() + shift) as peer:
        await peer.joined()
        await until(lambda: peer.kv.get("app/tied"), 60)
        addresses = {name: each[0] for name, each in peer.addresses.items()}
        changed = []
        for interface, path, before in stored["answers"]:
            now = await trio.to_thread.run_sync(_get, addresses[interface], path)
            changed += _missing(_read(before), _read(now), path)
        assert not changed, "\n".join(changed)
        rules = peer.traffic("staging/orders")
        assert rules is not None
        assert rules.retries == 2
    assert not list((tmp_path / "a").glob("registry.db.*.*"))
