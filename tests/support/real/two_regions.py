"""Two regions on loopback, each of one real peer that is its bridge."""

from pathlib import Path

from gossamer.gossip import Key, KeyRing
from gossamer.peers.runtime.encryption import write_key_file
from real.ports import free_address
from real.processes import Peers, RunningPeer, eventually


def start_regions(peers: Peers, folder: Path, *flags: str) -> tuple[RunningPeer, RunningPeer]:
    """Return the peers of `eu`, which gets the `flags`, and of `us`, which is not routed."""
    key, first = folder / "bridges.key", free_address()
    write_key_file(key, KeyRing((Key(1, b"b" * 32),), 1))
    both = "--bridge-key-file", str(key), "--bridge"
    eu = peers.start("eu", "--region", "eu", *both, first, *flags)
    us = peers.start("us", "--region", "us", *both, "127.0.0.1:0", "--bridge-join", first)
    eventually(lambda: len(eu.ask("GET", "/v1/regions")[1]["regions"]) == 2, 30)
    return eu, us
