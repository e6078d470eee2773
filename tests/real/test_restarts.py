"""Real peers with disks that are killed and restarted while clients write and look up."""

import random
import signal
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from http.client import HTTPException
from pathlib import Path
from typing import Any

import pytest
from real.needed import outside_ci
from real.ports import free_address
from real.processes import RunningPeer, eventually, everywhere

pytestmark = [pytest.mark.processes, pytest.mark.long]

# Seconds until all peers agree after the last restart, on a busy machine.
_AGREED = 120.0


class Place:
    """One peer, across restarts."""

    def __init__(self, directory: Path, number: int) -> None:
        self._directory = directory
        self._name = f"p{number}"
        self._flags = ["--data-dir", str(directory / self._name), "--http", "127.0.0.1:0"]
        self._gossip = free_address()
        self._peer: RunningPeer | None = None
        self.serves = False
        """Whether it has reported that it is ready, and is not about to be killed."""
        self.lives = 0

    @property
    def peer(self) -> RunningPeer:
        """The latest process."""
        assert self._peer is not None, "begin has not been called"
        return self._peer

    def begin(self, seed: Place | None = None) -> None:
        """Start a peer at its earlier address, without waiting until it serves."""
        self.end()
        joins = [] if seed is None else ["--join", seed._gossip]
        flags = ("--bind", self._gossip, *joins, *self._flags)
        self._peer = RunningPeer(self._directory, self._name, *flags, serves=False)

    def await_ready(self) -> None:
        """Wait until the peer serves."""
        self.peer.await_ready()
        self.lives += 1
        self.serves = True

    def kill(self) -> None:
        """End the process with SIGKILL, as in a crash."""
        self.serves = False
        self.peer.signal(signal.SIGKILL)

    def end(self) -> None:
        """Kill the process if one runs."""
        if self._peer is not None:
            self._peer.kill()


class Clients:
    """Clients that write and look up at running peers, and record the acknowledged writes."""

    def __init__(self, places: list[Place]) -> None:
        self._places = places
        self._ends = threading.Event()
        self.instances: dict[str, set[str]] = {}
        """The instances that are on a disk, each with its possible statuses."""
        self.keys: set[str] = set()
        """The keys that are on a disk."""
        self.lookups = 0
        self.unanswered: list[str] = []
        """Failed lookups at peers that served both before and after."""

    @contextmanager
    def at_work(self, count: int) -> Iterator[None]:
        """Run this many clients while the block runs."""
        threads = [threading.Thread(target=self._work, args=(number,)) for number in range(count)]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            self._ends.set()
            for thread in threads:
                thread.join()

    def missed_by(self, peer: RunningPeer) -> list[str]:
        """Return the writes that were acknowledged as durable, and that a peer lacks."""
        found = peer.ask("GET", "/v1/services/orders?all=true")[1]["instances"]
        statuses = {each["id"]: each["status"] for each in found}
        missed = [
            f"{name} {statuses.get(name)}"
            for name, expected in self.instances.items()
            if statuses.get(name) not in expected
        ]
        keys = set(peer.ask("GET", "/v1/kv/?keys&recurse")[1]["keys"])
        return missed + sorted(self.keys - keys)

    def _work(self, number: int) -> None:
        rng = random.Random(number)
        turn = 0
        while not self._ends.wait(rng.uniform(0.05, 0.5)):
            turn += 1
            serving = [place for place in self._places if place.serves]
            if serving:
                self._look_up(rng.choice(serving))
                self._write(rng.choice(serving), f"{number}-{turn}", rng)

    def _look_up(self, place: Place) -> None:
        life = place.lives
        answer = _ask(place, "GET", "/v1/services/orders")
        self.lookups += 1
        if place.serves and place.lives == life and (answer is None or answer[0] != 200):
            self.unanswered.append(f"{place.peer.name}: {answer}")

    def _write(self, place: Place, name: str, rng: random.Random) -> None:
        is_durable = rng.random() < 0.7
        suffix = "?durable=true" if is_durable else ""
        if rng.random() < 0.4:
            if _is_done(_ask(place, "PUT", f"/v1/kv/{name}{suffix}", name)) and is_durable:
                self.keys.add(name)
            return
        path = f"/v1/services/orders/instances/{name}"
        answer = _ask(place, "PUT", f"{path}{suffix}", {"port": 8080})
        if not (is_durable and _is_done(answer)):
            return
        self.instances[name] = {"UP"}
        serving = [each for each in self._places if each.serves]
        if serving and rng.random() < 0.5:
            # Without an acknowledgement, the override may still have been stored.
            self.instances[name] = {"UP", "OUT_OF_SERVICE"}
            override = {"status": "OUT_OF_SERVICE"}
            answer = _ask(rng.choice(serving), "PUT", f"{path}/status?durable=true", override)
            if _is_done(answer):
                self.instances[name] = {"OUT_OF_SERVICE"}


def _ask(place: Place, method: str, path: str, body: Any = None) -> tuple[int, Any] | None:
    """Return the status and the document, or None if the peer ended before it answered."""
    try:
        return place.peer.ask(method, path, body)
    except OSError, HTTPException, ValueError:
        return None


def _is_done(answer: tuple[int, Any] | None) -> bool:
    return answer is not None and answer[0] in {200, 201, 204}


@pytest.mark.parametrize(
    ("count", "clients"), [(3, 4), pytest.param(16, 20, marks=outside_ci)], ids=["few", "many"]
)
def test_nothing_durable_is_lost_by_crashes(tmp_path: Path, count: int, clients: int) -> None:
    """Peers are killed one by one, then all together; running peers answer every lookup."""
    with ExitStack() as stack:
        places = [Place(tmp_path, number) for number in range(count)]
        for place in places:
            stack.callback(place.end)
            place.begin(places[0] if place is not places[0] else None)
            place.await_ready()
            # Give each peer an instance, so that no lookup is ever empty.
            place.peer.register("orders", f"first-{place.peer.name}")
        _await_all(places)
        work = Clients(places)
        with work.at_work(clients):
            for place in places:
                place.kill()
                place.begin(places[0] if place is not places[0] else places[1])
                place.await_ready()
            _await_all(places)
            for place in places:
                place.kill()
            for place in places:
                place.begin(places[0] if place is not places[0] else places[1])
            for place in places:
                place.await_ready()
            _await_all(places)
            eventually(
                lambda: min(len(work.instances), len(work.keys)) > clients,
                _AGREED,
                what="enough durable writes",
            )
        assert not work.unanswered
        for place in places:
            eventually(
                lambda: not work.missed_by(place.peer),  # noqa: B023 - it ends within the turn
                _AGREED,
                pause=0.5,
                what=f"{place.peer.name} to have all that is durable",
            )


def _await_all(places: list[Place]) -> None:
    peers = [place.peer for place in places]
    everywhere(peers, lambda peer: len(peer.members("alive")) == len(peers), _AGREED)
