"""The last release and this version in one mesh, through a partition, restarts and leaves."""

import json
from pathlib import Path

import pytest
from real.lab import HTTP_PORT, PORT, QUICK, Host, open_network_lab
from real.lab_peers import LabPeer
from real.namespaces import needs_namespaces
from real.processes import GOSSAMER, eventually
from releases.versions import earlier_version

pytestmark = [*needs_namespaces(), pytest.mark.long]

# In seconds; each wait ends once its condition is true.
_SOON = 90.0


class Site:
    """Two hosts, each with a peer of either version, and the data that all four must show."""

    def __init__(self, hosts: list[Host], earlier: list[str]) -> None:
        self._programs = {"earlier": earlier, "today": GOSSAMER}
        self._hosts = hosts
        self.peers: dict[str, LabPeer] = {}
        self.instances: dict[str, str] = {}
        self.keys: dict[str, str] = {}
        for number in range(len(hosts)):
            for version in self._programs:
                self.start(version, number)
        self.await_all()

    def start(self, version: str, number: int) -> None:
        """Start a peer with its earlier disk; call `await_all` to wait until it serves."""
        host, name, place = self._hosts[number], f"{version}-{number}", version == "today"
        self.peers[name] = host.peer(
            name,
            *("--bind", f"0.0.0.0:{PORT + place}", "--http", f"127.0.0.1:{HTTP_PORT + place}"),
            *("--join", self._hosts[0].seed, "--join", self._hosts[1].seed),
            data=host.directory / name,
            program=self._programs[version],
            serves=False,
        )

    def await_all(self) -> None:
        """Wait until all started peers serve."""
        for peer in self.peers.values():
            if not peer.http:
                peer.await_ready()

    def write(self, moment: str) -> None:
        """At each peer, register an instance and write a key."""
        for name, peer in self.peers.items():
            mine = f"{moment}-{name}"
            path = f"/v1/services/orders/instances/{mine}?durable=true"
            assert peer.ask("PUT", path, {"port": 80})[0] == 201
            assert peer.ask("PUT", f"/v1/kv/{mine}?durable=true", {"at": moment})[0] in {200, 201}
            self.instances[mine] = "UP"
            self.keys[mine] = json.dumps({"at": moment})

    def override(self, at: str, instance: str, status: str) -> None:
        """Override the status of an instance at a peer."""
        path = f"/v1/services/orders/instances/{instance}/status?durable=true"
        assert self.peers[at].ask("PUT", path, {"status": status})[0] == 200
        self.instances[instance] = status

    def delete(self, at: str, name: str) -> None:
        """Delete a key, and deregister the instance of the same name, at a peer."""
        peer = self.peers[at]
        assert peer.ask("DELETE", f"/v1/kv/{name}?durable=true")[0] == 204
        assert peer.ask("DELETE", f"/v1/services/orders/instances/{name}?durable=true")[0] == 200
        del self.keys[name], self.instances[name]

    def settle(self) -> None:
        """Wait until all running peers list each other, show all instances and keys, and agree."""
        eventually(self._agree, _SOON, pause=0.1, what="all peers show the same")

    def _agree(self) -> bool:
        running = list(self.peers.values())
        return (
            all(set(peer.members("alive")) == self.peers.keys() for peer in running)
            and all(self._shown(peer) == (self.instances, self.keys) for peer in running)
            and len({peer.info()["root"] for peer in running}) == 1
        )

    def _shown(self, peer: LabPeer) -> tuple[dict[str, str], dict[str, str]]:
        found = peer.ask("GET", "/v1/services/orders?all=true")[1]["instances"]
        written = peer.ask("GET", "/v1/kv/?recurse")[1]["items"]
        return (
            {each["id"]: each["status"] for each in found if each["verified"]},
            {each["key"]: each["value"] for each in written},
        )


def test_both_versions_show_the_same(tmp_path: Path) -> None:
    """Old and new peers agree after a partition with changes on both sides, crashes and leaves."""
    earlier = earlier_version(tmp_path / "version")
    with open_network_lab(tmp_path, QUICK) as lab:
        hosts = lab.hosts(2)
        site = Site(hosts, earlier)
        site.write("before")
        site.settle()

        lab.cut([hosts[0]], [hosts[1]])
        for peer in site.peers.values():
            eventually(lambda: len(peer.members("alive", "suspect")) == 2, _SOON)  # noqa: B023 - ends in the turn
        site.write("meanwhile")
        site.delete("earlier-0", "before-today-0")
        site.delete("today-1", "before-earlier-1")
        site.override("today-0", "before-earlier-0", "OUT_OF_SERVICE")
        site.override("earlier-1", "before-today-1", "DOWN")
        lab.heal()
        site.settle()

        for version, number in (("earlier", 0), ("today", 1)):
            site.peers[f"{version}-{number}"].kill()
            site.start(version, number)
        site.await_all()
        site.write("after")
        site.settle()

        for name in ("today-0", "earlier-1"):
            site.peers.pop(name).stop()
            site.instances = {
                each: status for each, status in site.instances.items() if name not in each
            }
        site.settle()
