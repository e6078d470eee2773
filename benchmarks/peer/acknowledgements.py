"""Kill real peers right after their responses, and measure what the wait for a copy costs.

    python -m benchmarks acknowledgements                       # 200 kills, 50 jobs, and the times
    python -m benchmarks acknowledgements --against ../before   # another checkout beside it

Each mesh has 300 keys of 500 bytes. The exit code is 1 if this checkout loses a change.

- kills: a lone peer with a disk, and one of two peers without any, gets SIGKILL right after the
  response to a lasting change, which follows another write. The interfaces take turns.
- jobs: a program writes one key and exits. Beside a lone seed with a disk, the seed is then killed.
- times: the median time of one client's requests at one of two peers, and of `kv import` with
  1,000 keys. With the slow disk, each sync takes 20 ms more. The two peers share a host, or have
  an address each, as on two hosts.
"""

import http.client
import json
import statistics
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from real.ports import free_address, free_port
from real.processes import RunningPeer, eventually

from benchmarks.support.checkouts import Side, compared
from benchmarks.support.options import argument_parser
from benchmarks.support.processes import PROGRAM, clean_up_at_sigterm, running
from benchmarks.support.report import say

PARTS = ["kills", "jobs", "times"]
# In seconds: a change that is missing for so long is lost.
LOST_AFTER = 5.0
# Each such key is also a configuration of Nacos.
KEYS = "nacos/public/DEFAULT_GROUP/"
SLOW_DISK = f"""
import time
from gossamer.peers.runtime.storage._database import RegistryFile
write = RegistryFile.write
RegistryFile.write = lambda file, batch: (write(file, batch), time.sleep(0.02 * batch.synced))[0]
{PROGRAM}
"""
JOB = """
import sys
from gossamer import PeerConfig, run_in_thread
with run_in_thread(PeerConfig(bind="127.0.0.1:0", join=[sys.argv[1]])) as peer:
    peer.kv.put(sys.argv[2], "1")
"""
ATTACHED = """
import os, signal, sys
from gossamer.client import attach
peer = attach(sys.argv[1])
peer.joined(timeout=30)
peer.kv.put(sys.argv[2], "1")
peer.secure()
os.kill(int(sys.argv[3]), signal.SIGKILL)
os._exit(0)
"""


class Site:
    """A peer with all HTTP interfaces, which returns at the same addresses after a kill."""

    def __init__(self, side: Side, *flags: str, program: str = PROGRAM) -> None:
        self.side = side
        self.ports = {name: free_address() for name in ("bind", "http", "consul")}
        self.ports["nacos"] = f"127.0.0.1:{free_port(also_above=1000)}"
        options = [f"--{name}={address}" for name, address in self.ports.items()]
        self._open = partial(running, side, *options, *flags, program=program)
        self._stack = ExitStack()
        self._connections: dict[str, http.client.HTTPConnection] = {}
        self.start()

    def start(self) -> None:
        """Start the peer, and wait until it has joined."""
        self.peer: RunningPeer = self._stack.enter_context(self._open())
        self.peer.http = self.ports["http"]  # it has a second one, which changes
        eventually(lambda: self.peer.info()["joined"], 30)

    def kill(self) -> None:
        """End the peer with SIGKILL."""
        self.peer.kill()
        self._stack.close()
        self._connections.clear()

    def ask(self, port: str, method: str, target: str, body: object = None) -> bool:
        """Send a request on a kept connection; return whether its response has no mark."""
        if port not in self._connections:
            self._connections[port] = http.client.HTTPConnection(self.ports[port], timeout=30)
            self._stack.callback(self._connections[port].close)
        data = None if body is None else json.dumps(body).encode()
        self._connections[port].request(method, target, data, {"Content-Type": "application/json"})
        response = self._connections[port].getresponse()
        text = response.read()
        assert response.status < 300, (target, response.status, text)
        return response.getheader("X-Gossamer-Unsaved") is None

    def python(self, *words: str) -> subprocess.CompletedProcess[bytes]:
        """Run a program with the peer's checkout."""
        command = [self.side.python, "-c", *words]
        return subprocess.run(
            command, env=self.side.environment, capture_output=True, timeout=120, check=False
        )

    def command(self, *words: str) -> bool:
        """Run a command at the peer; return whether it succeeded without a mark."""
        ran = self.python(PROGRAM, *words, "--http", self.ports["http"])
        return ran.returncode == 0 and b"not saved" not in ran.stderr

    def shows(self, target: str) -> bool:
        """Whether the peer has something now, or soon."""
        try:
            eventually(lambda: self.peer.ask("GET", target)[0] == 200, LOST_AFTER)
        except AssertionError:
            return False
        return True


@contextmanager
def open_site(
    side: Side, *, disk: bool, pair: bool, program: str = PROGRAM, hosts: int = 1
) -> Iterator[Site]:
    """Yield a peer with 300 keys, alone or beside a seed without a disk."""
    with ExitStack() as stack:
        flags = ["--name", "asked"]
        if pair:
            seed = stack.enter_context(running(side, "--bind", f"127.0.0.{hosts}:0"))
            flags += ["--join", seed.gossip]
        if disk:
            flags += ["--data-dir", stack.enter_context(TemporaryDirectory())]
        site = Site(side, *flags, program=program)
        stack.callback(site.kill)
        for batch in range(5):
            values = {f"ballast/{batch}/{number}": "x" * 500 for number in range(60)}
            site.ask("http", "POST", "/v1/kv", {"values": values})
        yield site


# Each makes one change with a number, and returns whether that was acknowledged without a mark.


def native_key(site: Site, number: int) -> bool:
    return site.ask("http", "PUT", f"/v1/kv/{KEYS}n{number}", 1)


def consul_key(site: Site, number: int) -> bool:
    return site.ask("consul", "PUT", f"/v1/kv/{KEYS}n{number}", 1)


def nacos_configuration(site: Site, number: int) -> bool:
    query = f"dataId=n{number}&group=DEFAULT_GROUP&content=1"
    return site.ask("nacos", "POST", f"/nacos/v1/cs/configs?{query}")


def command_key(site: Site, number: int) -> bool:
    return site.command("kv", "put", f"{KEYS}n{number}", "1")


def attached_key(site: Site, number: int) -> bool:
    words = site.ports["http"], f"{KEYS}n{number}", str(site.peer.process.pid)
    return site.python(ATTACHED, *words).returncode == 0


def permanent_instance(site: Site, number: int) -> bool:
    body = {"address": "127.0.0.1", "port": 1, "permanent": True}
    return site.ask("http", "PUT", f"/v1/services/db/instances/n{number}", body)


def native_registration(site: Site, number: int) -> bool:
    return site.ask("http", "PUT", f"/v1/services/a/instances/n{number}", {"port": number + 1})


def consul_registration(site: Site, number: int) -> bool:
    body = {"Name": "b", "ID": f"n{number}", "Port": number + 10_001}
    return site.ask("consul", "PUT", "/v1/agent/service/register", body)


def eureka_registration(site: Site, number: int) -> bool:
    instance = {"instanceId": f"n{number}", "app": "C", "hostName": "localhost"}
    instance |= {"ipAddr": "127.0.0.1", "port": {"$": number + 20_001, "@enabled": "true"}}
    instance["dataCenterInfo"] = {"name": "MyOwn"}
    return site.ask("http", "POST", "/eureka/apps/C", {"instance": instance})


def nacos_registration(site: Site, number: int) -> bool:
    query = f"serviceName=d&ip=127.0.0.1&port={number + 30_001}"
    return site.ask("nacos", "POST", f"/nacos/v1/ns/instance?{query}")


Writer = Callable[[Site, int], bool]
KILLED: list[Writer] = [
    native_key, consul_key, nacos_configuration, permanent_instance, command_key, attached_key,
]  # fmt: skip
TIMED: list[Writer] = [
    native_key, consul_key, native_registration, consul_registration, eureka_registration,
    nacos_registration,
]  # fmt: skip


def verdict(site: Site, target: str, *, is_acknowledged: bool) -> str:
    """Return what has become of a change."""
    if not is_acknowledged:
        return "not acknowledged"
    return "kept" if site.shows(target) else "lost"


def count_kills(side: Side, kills: int, *, disk: bool) -> Counter[str]:
    """Kill a peer after each change."""
    found = Counter[str]()
    with open_site(side, disk=disk, pair=not disk) as site:
        for number in range(kills):
            write = KILLED[number % len(KILLED)]
            site.ask("http", "PUT", "/v1/kv/earlier?durable=false", number)
            is_acknowledged = write(site, number)
            site.kill()
            site.start()
            target = f"/v1/kv/{KEYS}n{number}"
            if write is permanent_instance:
                target = f"/v1/services/db/instances/n{number}"
            found[verdict(site, target, is_acknowledged=is_acknowledged)] += 1
    return found


def count_jobs(side: Side, jobs: int, *, disk: bool) -> Counter[str]:
    """Run short programs beside a lone seed."""
    found = Counter[str]()
    with open_site(side, disk=disk, pair=False) as site:
        for number in range(jobs):
            has_succeeded = site.python(JOB, site.peer.gossip, f"n{number}").returncode == 0
            if disk:
                site.kill()
                site.start()
            found[verdict(site, f"/v1/kv/n{number}", is_acknowledged=has_succeeded)] += 1
    return found


def milliseconds(work: Callable[[], object]) -> float:
    """Return the time of one call."""
    began = time.perf_counter()
    work()
    return (time.perf_counter() - began) * 1000


def measure_times(side: Side, requests: int, disk: str, hosts: int) -> dict[str, float]:
    """Return the times by label."""
    program = SLOW_DISK if disk == "slow" else PROGRAM
    with open_site(side, disk=disk != "no", pair=True, program=program, hosts=hosts) as site:
        found = {
            write.__name__.replace("_", " "): statistics.median(
                milliseconds(partial(write, site, number)) for number in range(requests)
            )
            for write in TIMED
        }
        with TemporaryDirectory() as place:
            file = Path(place) / "keys.json"
            keys = [{"key": f"i/{n}", "value": "MQ==", "flags": 0} for n in range(1000)]
            file.write_text(json.dumps(keys))
            found["kv import"] = milliseconds(partial(site.command, "kv", "import", str(file)))
        assert site.shows("/v1/kv/i/999")
    return found


def main() -> int:
    """Print the figures of each checkout."""
    parser = argument_parser(__doc__)
    parser.add_argument("--against", type=Path, help="the directory of another checkout")
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--kills", type=int, default=200, help="with a disk, and again without")
    parser.add_argument("--jobs", type=int, default=50, help="with a disk, and again without")
    parser.add_argument("--requests", type=int, default=300, help="for each time, up to 1,000")
    options = parser.parse_args()
    clean_up_at_sigterm()
    sides, has_lost = compared(options.against), False
    for part, count in ("kills", count_kills), ("jobs", count_jobs):
        for side in sides if part in options.only else ():
            for disk in True, False:
                found = count(side, getattr(options, part), disk=disk)
                say(f"{part}, {side.label}, {'a' if disk else 'no'} disk: {dict(found)}")
                has_lost |= side is sides[-1] and "lost" in found
    if "times" in options.only:
        say(f"| ms | {' | '.join(side.label for side in sides)} |\n|---|{'---|' * len(sides)}")
        for disk, hosts in ("fast", 1), ("fast", 2), ("slow", 1), ("slow", 2), ("no", 1):
            times = [measure_times(side, options.requests, disk, hosts) for side in sides]
            setting = f"{disk} disk, {'one host' if hosts == 1 else 'two hosts'}"
            for label in times[0]:
                say(f"| {label}, {setting} | {' | '.join(f'{t[label]:.1f}' for t in times)} |")
    return has_lost


if __name__ == "__main__":
    sys.exit(main())
