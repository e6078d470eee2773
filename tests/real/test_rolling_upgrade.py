"""A rolling upgrade from the last release, and a rollback, while a client keeps writing."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from http.client import HTTPException
from itertools import count
from random import Random
from threading import Event

import pytest
from real.ports import free_address
from real.processes import GOSSAMER, RunningPeer, eventually, everywhere
from releases.versions import earlier_version

from gossamer import __version__
from gossamer.gossip import OLDEST_RELEASE

pytestmark = [pytest.mark.processes, pytest.mark.long]

_SOON = 60.0
_INSTANCES = "/v1/services/db/instances"


class Client:
    """Writes at random peers, and records what they acknowledge."""

    def __init__(self, peers):
        self._peers = peers
        self._rng = Random(1)
        self._numbers = count()
        self.stop = Event()
        self.rounds = 0
        # By path: the status of an instance, "set" for a key, or None after a deletion.
        self.expected = {}

    def run(self):
        for number in self._numbers:
            if self.stop.wait(0.1):
                return
            peer, other = self._rng.sample(list(self._peers.values()), 2)
            key, instance = f"/v1/kv/k{number}", f"{_INSTANCES}/i{number}"
            lifetime = {"permanent": True} if number % 2 else {"ttl": 600}
            self._change(
                peer, "PUT", instance, "?", {"port": 80, "address": "10.7.0.1", **lifetime}, "UP"
            )
            if self._change(peer, "PUT", key, "?cas=0&", {}, "set"):
                assert _status(other, "PUT", f"{key}?cas=0", {}) in (412, 503, None)
                self.rounds += 1
            earlier = self._rng.choice([*self.expected] or [key])
            if self.expected.get(earlier) == "UP" and number % 3:
                drain = {"status": "OUT_OF_SERVICE"}
                self._change(other, "PUT", earlier, "/status?", drain, "OUT_OF_SERVICE")
            elif self.expected.get(earlier):
                self._change(other, "DELETE", earlier, "?", None, None)

    def _change(self, peer, method, path, suffix, body, result):
        self.expected.pop(path, None)  # without an acknowledgement, either outcome is right
        status = _status(peer, method, f"{path}{suffix}replicas=1&durable=true", body)
        assert status in (200, 201, 204, 404, 503, None), (method, path, status)
        if status in (200, 201, 204):
            self.expected[path] = result
        return path in self.expected

    def await_rounds(self, rounds, writing):
        wanted = self.rounds + rounds
        eventually(lambda: self.rounds >= wanted or (writing.done() and writing.result()), _SOON)

    def differences(self, peer):
        instances = peer.ask("GET", "/v1/services/db?all=true")[1]["instances"]
        keys = peer.ask("GET", "/v1/kv/?keys&recurse")[1]["keys"]
        shown = {f"{_INSTANCES}/{instance['id']}": instance["status"] for instance in instances}
        shown |= {f"/v1/kv/{key}": "set" for key in keys}
        return [path for path, wanted in self.expected.items() if shown.get(path) != wanted]


def _status(peer, method, path, body):
    try:
        return peer.ask(method, path, body)[0]
    except OSError, HTTPException:
        return None  # it is restarting


def test_no_acknowledged_write_is_lost_by_an_upgrade_and_a_rollback(tmp_path):
    old = earlier_version(tmp_path / "old")
    addresses = {name: (free_address(), free_address()) for name in "abc"}
    seeds = [f"--join={gossip}" for gossip, _ in addresses.values()]
    peers = {}
    client = Client(peers)

    def start(name, program):
        gossip, http = addresses[name]
        flags = f"--bind={gossip}", f"--http={http}", f"--data-dir={tmp_path / name}", *seeds
        peers[name] = RunningPeer(tmp_path, name, *flags, program=program)
        stack.callback(peers[name].kill)

    def await_mesh():
        everywhere([*peers.values()], lambda peer: len(peer.members("alive")) == 3, _SOON)

    with ExitStack() as stack:
        for name in addresses:
            start(name, old)
        await_mesh()
        threads = stack.enter_context(ThreadPoolExecutor(1))
        stack.callback(client.stop.set)
        for program in (GOSSAMER, old):
            client.stop.clear()
            writing = threads.submit(client.run)
            for name in addresses:
                client.await_rounds(8, writing)
                peers[name].process.terminate()
                assert peers[name].wait() == 0
                start(name, program)
                await_mesh()
            client.await_rounds(8, writing)
            client.stop.set()
            writing.result()
            everywhere([*peers.values()], lambda peer: not client.differences(peer), _SOON)
            release = OLDEST_RELEASE if program is old else __version__
            assert {peer.info()["version"] for peer in peers.values()} == {release}
        assert set(client.expected.values()) == {"UP", "OUT_OF_SERVICE", "set", None}
