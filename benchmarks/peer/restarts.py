"""Measure the restart of a peer with many instances on its disk.

    python -m benchmarks restarts                  # 10,000 and 100,000 instances
    python -m benchmarks restarts 50000

A tenth of the instances are the peer's own; the others belong to members that have ended, so that
all answers come from the disk.

- ready: the time from the start of the process until `/health/ready` returns 200.
- all: the time until a lookup returns the last instance.
- standstill: the longest response time between these two moments.
- CPU: the CPU time of the process until then.
"""

import json
import random
import subprocess
import sys
import tempfile
import time
from http.client import HTTPConnection
from pathlib import Path

from benchmarks.support.options import argument_parser
from benchmarks.support.processes import PROGRAM
from gossamer.gossip import Gossip, GossipConfig
from gossamer.peers.model import Registration, RegistryConfig
from gossamer.peers.runtime.storage import DataDirectory, open_file
from gossamer.peers.state.disk import PartChange, WriteBatch
from gossamer.peers.state.registry import Registry

_OWNERS = 10
_SERVICES = 100
_TIMEOUT = 300.0


def fill(directory: Path, count: int) -> None:
    """Write the data directory of a peer `p0` with `count` instances."""
    storage = DataDirectory.open(directory, "p0")
    storage.begin_epoch(round(time.time() * 1000) - 10_000)
    storage.sign(time.time())
    storage.close()
    file, _ = open_file(directory)
    each = count // _OWNERS
    members = []
    for number in range(_OWNERS):
        name = f"p{number}"
        address = (f"127.0.0.{number + 1}", 7940)
        members.append((name, *address))
        file.write(WriteBatch([_part(name, address, each)]))
    file.write(WriteBatch(members=members, synced=True))
    file.close()


def _part(name: str, address: tuple[str, int], count: int) -> PartChange:
    core = Gossip(
        GossipConfig(name=name),
        epoch=1,
        nonce=1,
        advertise=address,
        rng=random.Random(1),
        now=0.0,
        wall_ms=round(time.time() * 1000),
    )
    core.join([], 0.0)
    registry = Registry(
        core, wall=time.time, config=RegistryConfig(instances=count), default_address=address[0]
    )
    for number in range(count):
        wanted = Registration(
            service=f"s{number % _SERVICES}",
            id=f"{name}-{number}",
            port=8080,
            metadata={"version": "1.4.2"},
            source="http",
        )
        registry.register(wanted, 0.0)
    part = core.parts[name]
    return PartChange(name, part.epoch, part.version, list(part.records.items()), whole=True)


def measure(directory: Path, count: int) -> str:
    """Start a peer with this data directory, and return a line of figures."""
    each = count // _OWNERS
    last = f"/v1/services/s{(each - 1) % _SERVICES}/instances/p{_OWNERS - 1}-{each - 1}"
    command = [sys.executable, "-c", PROGRAM, "run", "--name", "p0"]
    command += ["--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--data-dir", str(directory)]
    began = time.monotonic()
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        try:
            fields = dict(item.split("=", 1) for item in process.stdout.readline().split()[1:])
            connection = HTTPConnection(fields["http"], timeout=_TIMEOUT)
            _until(connection, "/health/ready")
            ready = time.monotonic() - began
            standstill = _until(connection, last)
            shown = time.monotonic() - began
            processor = sum(map(int, Path(f"/proc/{process.pid}/stat").read_text().split()[13:15]))
            connection.close()
        finally:
            process.kill()
    return (
        f"{count:8,} instances: ready {ready:.2f} s, all {shown:.2f} s,"
        f" standstill {standstill * 1000:.0f} ms, CPU time {processor / 100:.2f} s\n"
    )


def _until(connection: HTTPConnection, path: str) -> float:
    """Repeat a request until the status is 200; return the longest response time."""
    slowest, ends = 0.0, time.monotonic() + _TIMEOUT
    while True:
        began = time.monotonic()
        connection.request("GET", path)
        answer = connection.getresponse()
        body = answer.read()
        slowest = max(slowest, time.monotonic() - began)
        if answer.status == 200:
            return slowest
        if time.monotonic() > ends:
            sys.exit(f"{path} was not answered in time: {json.loads(body)}")
        time.sleep(0.001)


def main() -> None:
    """Print a line for each number of instances."""
    parser = argument_parser(__doc__)
    parser.add_argument("counts", type=int, nargs="*", default=[10_000, 100_000])
    for count in parser.parse_args().counts:
        with tempfile.TemporaryDirectory() as directory:
            fill(Path(directory), count)
            sys.stdout.write(measure(Path(directory), count))
            sys.stdout.flush()


if __name__ == "__main__":
    main()
