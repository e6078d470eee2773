"""A mesh with disks in which every peer is upgraded from the last release to this version."""

import sqlite3
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from real.processes import GOSSAMER, RunningPeer, eventually, everywhere
from releases.versions import earlier_version

pytestmark = [pytest.mark.processes, pytest.mark.long]

# In seconds, for a busy machine.
_SOON = 120.0


class Site:
    """Three peers with data directories, and a record of all that clients have written."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self._directory = directory
        self._stack = stack
        self.peers: dict[str, RunningPeer] = {}
        self._statuses: dict[str, str] = {}
        self._keys: set[str] = set()

    def start(self, name: str, program: list[str] = GOSSAMER) -> None:
        """Start a peer, or replace the one with its name."""
        seeds = [f"--join={each.gossip}" for each in self.peers.values() if each.name != name]
        data = self._directory / name
        addresses = ("--bind", "127.0.0.1:0", "--http", "127.0.0.1:0")
        flags = (*addresses, *seeds, f"--data-dir={data}")
        peer = RunningPeer(self._directory, name, *flags, program=program)
        self._stack.callback(peer.kill)
        self.peers[name] = peer

    def write(self, moment: str) -> None:
        """Register two instances and write two keys at each peer; override one at the next."""
        peers = list(self.peers.values())
        for peer, other in zip(peers, [*peers[1:], peers[0]], strict=True):
            up, out = (f"{moment}-{peer.name}-{each}" for each in ("up", "out"))
            for name in (up, out):
                path = f"/v1/services/orders/instances/{name}"
                assert peer.ask("PUT", f"{path}?durable=true", {"port": 80})[0] == 201
            eventually(lambda: out in other.lookup("orders"), _SOON)  # noqa: B023 - ends in the turn
            path = f"/v1/services/orders/instances/{out}/status?durable=true"
            assert other.ask("PUT", path, {"status": "OUT_OF_SERVICE"})[0] == 200
            self._statuses |= {up: "UP", out: "OUT_OF_SERVICE"}
            # The second value is so long that it travels in pieces.
            for key, value in ((up, "small"), (out, out * 2000)):
                assert peer.ask("PUT", f"/v1/kv/{key}?durable=true", {"is": value})[0] in {200, 201}
                self._keys.add(key)

    def check(self) -> None:
        """Wait until each peer shows everything that was written at any of them."""
        everywhere(list(self.peers.values()), self._has_all, _SOON)

    def await_members_on_disk(self) -> None:
        """Wait until each disk has all peers' addresses, since all will restart elsewhere."""
        wanted = {str(peer.gossip) for peer in self.peers.values()}
        for name in self.peers:
            eventually(lambda: self._members_on_disk(name) == wanted, _SOON)  # noqa: B023

    def _members_on_disk(self, name: str) -> set[str]:
        with closing(sqlite3.connect(self._directory / name / "registry.db")) as file:
            return {
                f"{host}:{port}"
                for _, host, port in file.execute("SELECT name, host, port FROM members")
            }

    def _has_all(self, peer: RunningPeer) -> bool:
        _, found = peer.ask("GET", "/v1/services/orders?all=true")
        statuses = {each["id"]: each["status"] for each in found["instances"]}
        keys = set(peer.ask("GET", "/v1/kv/?keys&recurse")[1]["keys"])
        return statuses == self._statuses and keys == self._keys


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    """Yield a site whose peers end with the test."""
    with ExitStack() as stack:
        yield Site(tmp_path, stack)


def test_peers_are_upgraded_one_after_another(site: Site, tmp_path: Path) -> None:
    """During the upgrade, both versions show all writes, and afterwards none is lost."""
    names, earlier = ["a", "b", "c"], earlier_version(tmp_path / "earlier")
    for name in names:
        site.start(name, earlier)
    site.write("before")
    site.check()

    for name in names:
        site.peers[name].process.terminate()
        assert site.peers[name].wait() == 0
        site.start(name)
        site.write(f"with-{name}")
        site.check()

    site.await_members_on_disk()
    for peer in site.peers.values():
        peer.kill()
    for name in names:
        site.start(name)
    site.check()
