"""Broadcasts and queries among real peers, beside as many real agents of Serf.

    python -m benchmarks broadcasts [--members 32] [--rounds 20]

It takes under two minutes, and needs the package msgpack for Serf's RPC.
Both meshes run at the same time on loopback, with their default settings and without encryption.
The rounds alternate, each from another member and after a pause of random length.

- broadcast: from the request to one member until this process has read it from the streams of all
  members: server-sent events of the peers, and Serf's RPC. Serf does not coalesce.
- query: from the request until this process has all answers. A function answers in each peer.
  Serf's agents only acknowledge, which they do before they would run a handler.

Serf does not repeat a message that has missed a member. Such a round is counted as incomplete, and
is not among the times.
"""

import json
import random
import selectors
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from itertools import count
from statistics import median
from typing import Any

import msgpack
from real.ports import free_address

from benchmarks.support import others
from benchmarks.support.options import argument_parser

# In seconds: for a mesh to form, and for one round.
PATIENCE = 60.0
ROUND = 3.0
AIM = 0.2

PEER = """
import sys, gossamer
config = gossamer.PeerConfig(
    name=sys.argv[1], bind="127.0.0.1:0", http="127.0.0.1:0", join=sys.argv[2:]
)
with gossamer.run_in_thread(config) as peer:
    peer.answer("load", lambda query: "0.5")
    print("%s:%d" % peer.address, "%s:%d" % peer.http_address, flush=True)
    sys.stdin.read()
"""


def start(stack: ExitStack, command: Sequence[str], **more: Any) -> subprocess.Popen[bytes]:
    """Start a process that ends with the stack."""
    process = stack.enter_context(subprocess.Popen(command, **more))
    stack.callback(process.kill)
    return process


def connect(stack: ExitStack, address: str) -> socket.socket:
    """Connect to a server of this machine, which may be starting."""
    ends = time.monotonic() + PATIENCE
    while True:
        try:
            made = socket.create_connection(("127.0.0.1", int(address.rpartition(":")[2])), ROUND)
        except ConnectionRefusedError:
            if time.monotonic() > ends:
                raise
            time.sleep(0.02)
        else:
            made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            return stack.enter_context(made)


def all_receive(streams: Sequence[socket.socket], payload: bytes, send: Callable[[], Any]) -> float:
    """Return the seconds from `send` until all streams have the payload; raises `TimeoutError`."""
    with selectors.DefaultSelector() as selector:
        for each in streams:
            selector.register(each, selectors.EVENT_READ, bytearray())
        began = time.perf_counter()
        send()
        while selector.get_map():
            ready = selector.select(began + ROUND - time.perf_counter())
            if not ready or time.perf_counter() > began + ROUND:
                raise TimeoutError
            for key, _ in ready:
                key.data.extend(key.fileobj.recv(65536))
                if payload in key.data:
                    selector.unregister(key.fileobj)
        return time.perf_counter() - began


class Peers:
    """A mesh of Gossamer, with one process for each peer."""

    name = "Gossamer"

    def __init__(self, stack: ExitStack, members: int) -> None:
        self._streams, self._addresses = [], []
        seed: list[str] = []
        for number in range(members):
            command = [sys.executable, "-c", PEER, f"p{number}", *seed]
            peer = start(stack, command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            gossip, http = peer.stdout.readline().decode().split()
            seed = seed or [gossip]
            self._addresses.append(http)
            self._streams.append(connect(stack, http))
            self._streams[-1].sendall(
                b"GET /v1/broadcasts/flush HTTP/1.1\r\nHost: localhost\r\n\r\n"
            )

    def _connect(self, member: int) -> closing[HTTPConnection]:
        connection = HTTPConnection(self._addresses[member], timeout=PATIENCE)
        connection.connect()
        return closing(connection)

    def alive(self, member: int) -> int:
        """Return how many members one of them knows."""
        with self._connect(member) as connection:
            connection.request("GET", "/v1/members")
            known = json.load(connection.getresponse())["members"]
        return sum(each["status"] == "alive" for each in known)

    def broadcast(self, member: int, payload: bytes) -> float:
        """Return the seconds until all have a broadcast."""
        with self._connect(member) as connection:
            return all_receive(
                self._streams,
                payload,
                lambda: connection.request("POST", "/v1/broadcasts/flush", payload),
            )

    def query(self, member: int, payload: bytes) -> float:
        """Return the seconds until a query has all answers."""
        with self._connect(member) as connection:
            began = time.perf_counter()
            connection.request("POST", f"/v1/queries/load?timeout={ROUND}", payload)
            if len(json.load(connection.getresponse())["answers"]) < len(self._addresses):
                raise TimeoutError
            return time.perf_counter() - began


class Rpc:
    """A connection to an agent of Serf."""

    def __init__(self, stack: ExitStack, address: str) -> None:
        self.socket = connect(stack, address)
        self._received = msgpack.Unpacker(raw=True, strict_map_key=False)
        self._numbers = count(1)
        next(self.call("handshake", Version=1))

    def call(self, command: str, **body: object) -> Iterator[dict[bytes, Any]]:
        """Send a command; the result has the headers and bodies that come from then on."""
        header = msgpack.packb({"Command": command, "Seq": next(self._numbers)})
        self.socket.sendall(header + (msgpack.packb(body, use_bin_type=False) if body else b""))
        return self._read()

    def _read(self) -> Iterator[dict[bytes, Any]]:
        while True:
            for each in self._received:
                if each.get(b"Error"):
                    raise RuntimeError(f"Serf says: {each}")
                yield each
            if not (data := self.socket.recv(65536)):
                raise ConnectionError("an agent of Serf has ended")
            self._received.feed(data)


class Agents:
    """A mesh of Serf."""

    name = "Serf"

    def __init__(self, stack: ExitStack, members: int, program: str) -> None:
        self._streams, self._addresses = [], []
        seed: list[str] = []
        for number in range(members):
            bind, rpc = free_address(), free_address()
            command = [program, "agent", f"-node=p{number}", f"-bind={bind}", f"-rpc-addr={rpc}"]
            start(stack, [*command, "-log-level=err", *seed], stdout=subprocess.DEVNULL)
            seed = seed or [f"-join={bind}"]
            stream = Rpc(stack, rpc)
            next(stream.call("stream", Type="user:flush"))
            self._addresses.append(rpc)
            self._streams.append(stream.socket)

    def alive(self, member: int) -> int:
        """Return how many members one of them knows."""
        with ExitStack() as stack:
            answer = Rpc(stack, self._addresses[member]).call("members")
            known = next(each[b"Members"] for each in answer if b"Members" in each)
        return sum(each[b"Status"] == b"alive" for each in known)

    def broadcast(self, member: int, payload: bytes) -> float:
        """Return the seconds until all have an event."""
        with ExitStack() as stack:
            rpc = Rpc(stack, self._addresses[member])
            return all_receive(
                self._streams,
                payload,
                lambda: rpc.call("event", Name="flush", Payload=payload, Coalesce=False),
            )

    def query(self, member: int, payload: bytes) -> float:
        """Return the seconds until all have acknowledged a query."""
        with ExitStack() as stack:
            rpc, heard = Rpc(stack, self._addresses[member]), set()
            asked = {"RequestAck": True, "Timeout": int(ROUND * 1e9), "Payload": payload}
            began = time.perf_counter()
            for each in rpc.call("query", Name="load", **asked):
                if each.get(b"Type") == b"done":
                    break
                if each.get(b"Type") == b"ack":
                    heard.add(each[b"From"])
                if len(heard) == len(self._addresses):
                    return time.perf_counter() - began
        raise TimeoutError


def measure(meshes: Sequence[Peers | Agents], members: int, rounds: int) -> None:
    """Print the times of both meshes, and their ratio."""
    ends = time.monotonic() + PATIENCE
    while any(mesh.alive(each) < members for mesh in meshes for each in range(members)):
        if time.monotonic() > ends:
            sys.exit("The meshes have not formed; try again when the machine is quiet.")
        time.sleep(0.5)
    time.sleep(5.0)  # until the news of the joins is no longer passed on
    say = sys.stdout.write
    say(f"{members} members, times in ms    median    first  slowest  incomplete\n")
    for kind in ("broadcast", "query"):
        times: dict[str, list[float]] = {mesh.name: [] for mesh in meshes}
        for number in range(rounds):
            for mesh in meshes:
                try:
                    took = getattr(mesh, kind)(number % members, b"round %04d" % number)
                except TimeoutError:
                    continue
                times[mesh.name].append(1000 * took)
            # Serf sends at ticks of 200 ms, and repeats each message for three or four of them.
            time.sleep(random.uniform(0.7, 0.9))
        for name, each in times.items():
            shown = "".join(f"{one:9.1f}" for one in each and (median(each), each[0], max(each)))
            say(f"{kind:10}{name:14}{shown:27}{rounds - len(each):12}\n")
        if all(times.values()):
            ratio = median(times[Peers.name]) / median(times[Agents.name])
            say(f"{kind:10}{'ratio':14}{ratio:9.2f}  (the aim is {AIM})\n")


def main() -> None:
    """Start both meshes, and measure them."""
    parser = argument_parser(__doc__)
    parser.add_argument("--members", type=int, default=32)
    parser.add_argument("--rounds", type=int, default=20)
    parser.add_argument(
        "--serf", help="the program; without it, benchmarks/support/others.py builds it"
    )
    given = parser.parse_args()
    serf = given.serf or others.serf()
    if serf is None:
        sys.exit("Serf is missing: benchmarks/support/others.py says how to get it.")
    with ExitStack() as stack:
        meshes = Peers(stack, given.members), Agents(stack, given.members, serf)
        measure(meshes, given.members, given.rounds)


if __name__ == "__main__":
    main()
