"""Call a service by name while regions fail, with real peers in network namespaces.

    python -m benchmarks region_faults      # two minutes; it needs root, nftables and httpx

Three regions have five peers each, of which two are bridges. The long links take 80, 110 and 150 ms
each way, and lose 1 % of the packets. A firewall at each region's gateway passes only the port of
the bridges, between bridges, and the port of the service.

Each region has one instance of `orders`, under `gossamer exec`, with the rule `failover nearest`.
A program in eu, with a peer of its own, calls `http://orders/` twenty times a second with httpx.
A call has one second to connect, and two to be answered.

The time of a change runs from the request that registers an instance, until a watch at the last
peer of a region shows it. The aim is the delay of the link plus 0.1 s.
"""

import argparse
import io
import json
import os
import selectors
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, redirect_stdout
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count, groupby, product
from pathlib import Path
from typing import NamedTuple

from real.lab import HTTP_PORT, Host, NetworkLab, open_network_lab
from real.lab_peers import LabPeer
from real.namespaces import ip
from real.processes import GOSSAMER, eventually, everywhere
from real.relay import Shape
from real.wires import Relay, lay_relayed_cable

from benchmarks.support.options import argument_parser

DELAYS = {("eu", "us"): 0.08, ("us", "ap"): 0.11, ("ap", "eu"): 0.15}
REGIONS = [one for one, _ in DELAYS]
_PEERS, _BRIDGES = 5, 2
_BRIDGE_PORT, _SERVICE_PORT = 7950, 8080
_CALLS_A_SECOND = 20
# Linux shares the CPU among sessions, so a busy machine would treat all peers as one program.
_PROGRAM = ["setsid", *GOSSAMER]
# In seconds: long enough for the bridges to declare each other dead.
_CUT_FOR = 20.0
# In seconds: how long the calls must go to the expected region before a step ends.
_STEADY = 4.0
_OUT = sys.stdout


def say(line: str) -> None:
    """Print a line at once."""
    _OUT.write(f"{line}\n")
    _OUT.flush()


def serve(region: str) -> None:
    """Be the service: answer each call with the name of the region."""

    class Orders(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n" + region.encode())

    ThreadingHTTPServer(("", _SERVICE_PORT), Orders).serve_forever()


def call(seed: str) -> None:
    """Be the caller: print start, end and result of each call, which waits for no other call."""
    import httpx

    from gossamer import PeerConfig, run_in_thread
    from gossamer.contrib.httpx import transport

    def once() -> None:
        began = time.monotonic()
        try:
            result = client.get("http://orders/").raise_for_status().text
        except httpx.HTTPError as error:
            result = type(error).__name__
        say(json.dumps([began, time.monotonic(), result]))

    with run_in_thread(PeerConfig(name="caller", join=[seed])) as peer:
        peer.wait_for("orders", timeout=30)
        client = httpx.Client(transport=transport(peer), timeout=httpx.Timeout(2.0, connect=1.0))
        while True:
            threading.Thread(target=once).start()
            time.sleep(1 / _CALLS_A_SECOND)


class Call(NamedTuple):
    """One call of the caller."""

    began: float
    ended: float
    result: str
    """The region that answered, or the name of the error."""


class World:
    """The three regions, with their links, peers and services."""

    def __init__(self, lab: NetworkLab) -> None:
        self.lab = lab
        self.hosts: dict[str, list[Host]] = {}
        self.gateways: dict[str, Host] = {}
        self.links: dict[tuple[str, str], Relay] = {}
        self.peers: dict[str, list[LabPeer]] = {}
        self.services: dict[str, subprocess.Popen[str]] = {}
        self.calls: list[Call] = []
        self._key = lab.directory / "bridges.key"
        self._numbers = count()

    def wire(self) -> None:
        """Make the hosts; those of two regions reach each other only through their gateways."""
        for region in REGIONS:
            network = self.lab.network()
            self.hosts[region] = [
                self.lab.host(f"{region}-{each + 1}", network) for each in range(_PEERS)
            ]
            gateway = self.gateways[region] = self.lab.host(region, network, gateway=False)
            gateway.call(partial(Path("/proc/sys/net/ipv4/ip_forward").write_text, "1"))
            for host in self.hosts[region]:
                ip("-n", host.namespace, "route", "replace", "default", "via", gateway.address)
        for number, pair in enumerate(DELAYS):
            one, other = (self.gateways[each].namespace for each in pair)
            self.links[pair] = lay_relayed_cable(self.lab.stack, one, "out", "in", other)
            for end, (namespace, cable) in enumerate(((one, "out"), (other, "in"))):
                there = self.hosts[pair[1 - end]][0].address.rpartition(".")[0]
                ip("-n", namespace, "addr", "add", f"10.99.{number}.{end + 1}/30", "dev", cable)
                via = f"10.99.{number}.{2 - end}"
                ip("-n", namespace, "route", "add", f"{there}.0/24", "via", via)
        bridges = ", ".join(each.address for each in self._bridge_hosts)
        between = f"ip saddr {{ {bridges} }} ip daddr {{ {bridges} }}"
        rules = [f"{between} th {end} {_BRIDGE_PORT} accept" for end in ("sport", "dport")]
        rules += [f"tcp {end} {_SERVICE_PORT} accept" for end in ("sport", "dport")]
        rules += ["ip protocol icmp accept", "counter drop"]
        chain = f"chain links {{ type filter hook forward priority 0; {'; '.join(rules)}; }}"
        for gateway in self.gateways.values():
            gateway.run("nft", f"table ip regions {{ {chain}; }}").check_returncode()
        self.cut(None)

    @property
    def _bridge_hosts(self) -> list[Host]:
        return [each for hosts in self.hosts.values() for each in hosts[:_BRIDGES]]

    @property
    def running(self) -> list[LabPeer]:
        """The peers of all regions that were not killed."""
        return [x for each in self.peers.values() for x in each if x.process.poll() is None]

    def cut(self, region: str | None) -> None:
        """Let the links of one region lose all packets, and the others 1 %."""
        for pair, link in self.links.items():
            shape = Shape(delay=DELAYS[pair], loss=1.0 if region in pair else 0.01)
            link.shape(outbound=shape, inbound=shape)

    def refused(self) -> int:
        """Return how many packets the firewalls have dropped."""
        shown = (each.run("nft", "list", "ruleset").stdout for each in self.gateways.values())
        return sum(int(each.partition("counter packets")[2].split()[0]) for each in shown)

    def start_peer(self, region: str, number: int) -> LabPeer:
        """Start a peer; only a bridge is told anything about regions."""
        hosts = self.hosts[region]
        flags = [word for each in hosts[:3] for word in ("--join", each.seed)]
        if number < _BRIDGES:
            seeds = ",".join(f"{each.address}:{_BRIDGE_PORT}" for each in self._bridge_hosts)
            flags += ["--region", region, "--bridge", f"0.0.0.0:{_BRIDGE_PORT}", "--routed"]
            flags += ["--bridge-key-file", str(self._key), "--bridge-join", seeds]
        return hosts[number].peer(hosts[number].name, *flags, program=_PROGRAM, serves=False)

    def start(self) -> None:
        """Start all peers and services, and then the caller."""
        subprocess.run([*GOSSAMER, "keygen", self._key], check=True, capture_output=True)
        for region in REGIONS:
            self.peers[region] = [self.start_peer(region, each) for each in range(_PEERS)]
        for peer in self.running:
            peer.await_ready()
        for region in REGIONS:
            self.start_service(region)
        self.peers["eu"][2].gossamer("traffic", "orders", "--failover", "nearest")
        self.await_all()
        host = self.hosts["eu"][3]
        caller = host.start("setsid", sys.executable, __file__, "--call", host.seed)
        lines = self.lab.stack.enter_context(caller).stdout
        assert lines is not None
        reader = threading.Thread(target=self._read_calls, args=(lines,), daemon=True)
        reader.start()
        eventually(lambda: self.calls, 30, what="the first call")

    def _read_calls(self, lines: Iterator[str]) -> None:
        for line in lines:
            self.calls.append(Call(*json.loads(line)))

    def start_service(self, region: str) -> None:
        """Start the instance of a region."""
        words = ["exec", "orders", "--port", str(_SERVICE_PORT), "--check-tcp", "--every", "1"]
        words += ["--http", f"127.0.0.1:{HTTP_PORT}", "--", sys.executable, __file__]
        started = self.hosts[region][-1].start(*_PROGRAM, *words, "--serve", region)
        process = self.services[region] = self.lab.stack.enter_context(started)
        # The lab kills its processes, and a killed `exec` would leave its command running.
        self.lab.stack.callback(process.wait, 30)
        self.lab.stack.callback(process.terminate)

    def await_all(self) -> None:
        """Wait until each peer shows the verified instance of each region that has one."""
        wanted = {name for name, each in self.services.items() if each.poll() is None}

        def shows_all(peer: LabPeer) -> bool:
            found = peer.ask("GET", "/v1/services/orders?region=*")[1].get("instances", ())
            return {each.get("region") for each in found if each["verified"]} == wanted

        everywhere(self.running, shows_all, 60)

    @contextmanager
    def step(self, name: str, expected: str) -> Iterator[None]:
        """Run a step in the block; wait until one region answers all calls, and print them."""
        began, first = time.monotonic(), len(self.calls)
        yield

        def last_other() -> float:
            others = (each.began for each in self.calls[first:] if each.result != expected)
            return max([began, *others])

        eventually(lambda: self.calls[-1].began > last_other() + _STEADY, 60, pause=0.2, what=name)
        calls = sorted(self.calls[first:])
        failed = Counter(each.result for each in calls if each.result not in REGIONS)
        answered = [each.result for each in calls if each.result in REGIONS]
        way = [region for region, _ in groupby(answered)]
        errors = "".join(f", {number} {error}" for error, number in failed.items())
        say(
            f"{name}: {failed.total()} of {len(calls)} calls failed{errors};"
            f" all go to {expected} after {last_other() - began:.1f} s;"
            f" slowest {max(each.ended - each.began for each in calls):.2f} s;"
            f" answered by {' > '.join(way if len(way) < 6 else [*way[:3], '...', way[-1]])}"
        )

    def time_changes(self, name: str, changes: int) -> None:
        """Register instances in each region in turn, and print how long they took."""
        late: dict[tuple[str, str], list[float]] = {}
        everywhere_after = []
        with ExitStack() as stack:
            watches = stack.enter_context(selectors.DefaultSelector())
            for peer in self.running:
                watch = stack.enter_context(peer.host.call(_watch))
                watches.register(watch, selectors.EVENT_READ, peer.name)
            for _, source in product(range(changes), REGIONS):
                took = self._time_change(self.peers[source][2], watches)
                everywhere_after.append(max(took.values()))
                for target in REGIONS:
                    last = max(each for name, each in took.items() if name.startswith(target))
                    late.setdefault((min(source, target), max(source, target)), []).append(last)
        say(f"{name}: a change is at all {len(self.running)} peers after {_ms(everywhere_after)}")
        for pair, delay in DELAYS.items():
            times = late[min(pair), max(pair)]
            in_time = sum(each <= delay + 0.1 for each in times)
            say(
                f"    {'-'.join(pair)}, {delay * 1000:.0f} ms: {_ms(times)};"
                f" {in_time} of {len(times)} within the aim"
            )

    def _time_change(self, peer: LabPeer, watches: selectors.BaseSelector) -> dict[str, float]:
        name = f"change-{next(self._numbers)}-"
        took: dict[str, float] = {}
        began = time.monotonic()
        peer.register("probe", name)
        while len(took) < len(watches.get_map()):
            ready = watches.select(30)
            assert ready, f"{name} has only reached {sorted(took)}"
            now = time.monotonic()
            for key, _ in ready:
                if name.encode() in os.read(key.fd, 1 << 20):
                    took.setdefault(key.data, now - began)
        peer.ask("DELETE", f"/v1/services/probe/instances/{name}")
        time.sleep(0.25)  # until the removal has arrived
        return took


def _watch() -> socket.socket:
    watch = socket.create_connection(("127.0.0.1", HTTP_PORT))
    watch.sendall(b"GET /v1/watch?service=probe&region=* HTTP/1.1\r\nHost: localhost\r\n\r\n")
    assert b" 200 " in watch.recv(1 << 16)
    return watch


def _ms(times: list[float]) -> str:
    return f"median {statistics.median(times) * 1000:.0f} ms, longest {max(times) * 1000:.0f} ms"


def measure(world: World, changes: int) -> None:
    """Run all steps."""
    world.wire()
    world.start()
    with world.step("no fault", "eu"):
        world.time_changes("no fault", changes)
    with world.step("the last instance in eu stops", "us"):
        world.services["eu"].send_signal(signal.SIGTERM)
        world.services["eu"].wait(30)
    with world.step("a bridge of eu and one of us are killed", "us"):
        for region in ("eu", "us"):
            world.peers[region][0].kill()
        world.time_changes("with two bridges dead", changes)
    with world.step("us is cut off", "ap"):
        world.cut("us")
        took = eventually(partial(_is_lost, world.peers["eu"][-1], "us"), 60, pause=0.1)
        say(f"eu shows us as lost after {took:.1f} s")
        time.sleep(max(0.0, _CUT_FOR - took))
    with world.step("the links heal", "us"):
        began = time.monotonic()
        world.cut(None)
        world.await_all()
        say(f"all peers verify all regions after {time.monotonic() - began:.1f} s")
    with world.step("the bridges and the instance in eu return", "eu"):
        for region in ("eu", "us"):
            world.peers[region][0] = world.start_peer(region, 0)
            world.peers[region][0].await_ready()
        world.start_service("eu")
        world.await_all()
    say(f"the firewalls dropped {world.refused()} packets; load average {os.getloadavg()[0]:.1f}")


def _is_lost(peer: LabPeer, region: str) -> bool:
    answer = peer.ask("GET", f"/v1/services/orders?region={region}")[1]
    return any(each["code"] == "region-lost" for each in answer["reasons"])


def main() -> None:
    """Measure, or be one of the two programs."""
    parser = argument_parser(__doc__)
    parser.add_argument("--changes", type=int, default=10, help="timed changes in each region")
    parser.add_argument("--logs", action="store_true", help="print the end of each peer's log")
    parser.add_argument("--serve", help=argparse.SUPPRESS)
    parser.add_argument("--call", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.serve:
        serve(options.serve)
    elif options.call:
        call(options.call)
    else:
        with (
            tempfile.TemporaryDirectory() as directory,
            redirect_stdout(_OUT if options.logs else io.StringIO()),
            open_network_lab(Path(directory)) as lab,
        ):
            measure(World(lab), options.changes)


if __name__ == "__main__":
    main()
