"""Cut two regions apart, beside two federated datacenters of Consul, and ask each about the other.

    sudo python -m benchmarks consul_regions

It needs root, nftables and `dig`; `make interop` installs Consul. The hosts `eu` and `us` are
network namespaces, each with a bridge and a server of Consul in their default settings. Each host
has two instances of a service and a key that the other one lacks, and the services may fail over.
Both systems get the same requests at the same moments, before the cut and after it.
"""

import io
import json
import re
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import redirect_stdout, suppress
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from typing import NamedTuple

from real.command_line import gossamer
from real.lab import Host, NetworkLab, open_network_lab
from real.namespaces import unavailable
from real.processes import eventually
from vendors.consul_programs import LIMIT, PROGRAMS, ask
from vendors.eureka_programs import Program, ends

from benchmarks.support.options import argument_parser

# Seconds after which a client gives up.
PATIENCE = 15
OTHER = {"eu": "us", "us": "eu"}
QUESTIONS = (
    "/v1/health/service/in-{other}?passing&stale&dc={other}",
    "/v1/kv/shared/{other}?stale&dc={other}",
    "/v1/query/in-{other}/execute",
    "in-{other}.service.{other}.consul",
    "in-{other}.query.consul",
)


class System(NamedTuple):
    """The ports of Consul's interfaces, on each host."""

    http: int
    dns: int


SYSTEMS = {"Gossamer": System(8501, 8601), "Consul": System(8500, 8600)}


def put(host: Host, system: str, path: str, body: object, method: str = "PUT") -> bool:
    """Send a change; return whether it was made."""
    netloc = f"127.0.0.1:{SYSTEMS[system].http}"
    with suppress(OSError):
        return host.call(partial(ask, netloc, method, path, json.dumps(body))).status == 200
    return False


def start(lab: NetworkLab, host: Host, first: Host, key: Path) -> None:
    """Start both systems on a host, with its instances, its key, and the rule for fail-over."""
    here, wanted = host.name, f"in-{OTHER[host.name]}"
    command = [
        *(*host.prefix, str(PROGRAMS / "consul"), "agent", "-server", "-bootstrap"),
        *(f"-datacenter={here}", f"-bind={host.address}", f"-data-dir={host.directory}/consul"),
        *(f"-retry-join-wan={first.address}", "-retry-interval-wan=1s"),
        "-hcl=disable_update_check=true",
    ]
    ends(lab.stack, Program(host.directory, "consul", command))
    ports = SYSTEMS["Gossamer"]
    peer = host.peer(
        here,
        *("--region", here, "--routed", "--export-keys", "shared/"),
        *("--bridge", f"{host.address}:7950", "--bridge-key-file", str(key)),
        *(() if host is first else ("--bridge-join", f"{first.address}:7950")),
        *("--consul", f"127.0.0.1:{ports.http}", "--dns", f"127.0.0.1:{ports.dns}"),
    )
    peer.gossamer("traffic", wanted, "--failover", "nearest")
    query = {"Name": wanted, "Service": {"Service": wanted, "Failover": {"NearestN": 1}}}
    eventually(partial(put, host, "Consul", "/v1/query", query, "POST"), LIMIT, pause=0.2)
    for system in SYSTEMS:
        assert put(host, system, f"/v1/kv/shared/{here}", 1)
        for number in (1, 2):
            service = {"Name": f"in-{here}", "ID": str(number), "Address": f"192.0.2.{number}"}
            assert put(host, system, "/v1/agent/service/register", {**service, "Port": 80})


def ask_http(port: int, path: str) -> str:
    """Return the status of an answer, and the number of its entries or its error."""
    connection = HTTPConnection("127.0.0.1", port, timeout=PATIENCE)
    try:
        connection.request("GET", path)
        answer = connection.getresponse()
        body = answer.read().decode()
    except TimeoutError:
        return "no answer"
    finally:
        connection.close()
    if answer.status != 200:
        return f"{answer.status} {body[:24]}"
    found = json.loads(body)
    doubt = ", unverified" if "Agent not live" in body else ""
    return f"200, {len(found['Nodes'] if isinstance(found, dict) else found)} found{doubt}"


def ask_dns(host: Host, port: int, name: str) -> str:
    """Return the status of an answer, its number of records, and the time that dig measures."""
    said = host.run("dig", "@127.0.0.1", "-p", str(port), f"+time={PATIENCE}", "+tries=1", name)
    found = re.search(r"status: (\w+).*?ANSWER: (\d+).*?Query time: (\d+)", said.stdout, re.DOTALL)
    if found is None:
        return f"no answer ({PATIENCE:.2f} s)"
    return f"{found[1]}, {found[2]} found ({int(found[3]) / 1000:.2f} s)"


def asking(host: Host, system: System, question: str) -> Callable[[], str]:
    """Return the function that asks a question on a host."""
    if question.startswith("/"):
        return partial(host.call, partial(timed, partial(ask_http, system.http, question)))
    return partial(ask_dns, host, system.dns, question)


def timed(asked: Callable[[], str]) -> str:
    """Return an answer with the time that it took."""
    began = time.monotonic()
    return f"{asked()} ({time.monotonic() - began:.2f} s)"


def table(title: str, rows: dict[str, list[Callable[[], str]]]) -> str:
    """Ask all questions at once, and return the answers."""
    with ThreadPoolExecutor(len(rows) * len(SYSTEMS)) as pool:
        begun = {label: [pool.submit(each) for each in row] for label, row in rows.items()}
    lines = [(title, *SYSTEMS)]
    lines += [(label, *(each.result() for each in row)) for label, row in begun.items()]
    return "".join("{:58}{:38}{}\n".format(*line) for line in lines) + "\n"


def compare(lab: NetworkLab, moments: list[float], write: Callable[[str], object]) -> None:
    """Write the answers before the cut, and at some seconds after it."""
    key = lab.directory / "bridge.key"
    gossamer("keygen", str(key))
    hosts = [lab.host(name) for name in OTHER]
    for host in hosts:
        start(lab, host, hosts[0], key)
    rows = {
        f"{host.name}: {question}": [asking(host, each, question) for each in SYSTEMS.values()]
        for host in hosts
        for question in (each.format(other=OTHER[host.name]) for each in QUESTIONS)
    }
    for label, row in rows.items():
        count = "1 found" if "/kv/" in label else "2 found"
        for asked in row:
            eventually(lambda: count in asked(), LIMIT, pause=0.2, what=label)  # noqa: B023 - called at once
    write(table("before the cut", rows))
    lab.cut(*([host] for host in hosts))
    cut = time.monotonic()
    for moment in sorted(moments):
        time.sleep(max(cut + moment - time.monotonic(), 0))
        write(table(f"{time.monotonic() - cut:.0f} s after the cut", rows))


def main() -> None:
    """Measure, and print the tables."""
    parser = argument_parser(__doc__)
    parser.add_argument("--after", type=float, nargs="+", default=[1, 60], metavar="SECONDS")
    given = parser.parse_args()
    if not (PROGRAMS / "consul").exists():
        sys.exit("This needs Consul; `make interop` installs it if there is micromamba.")
    if reason := unavailable():
        sys.exit(reason)
    write = sys.stdout.write
    with (
        tempfile.TemporaryDirectory() as name,
        redirect_stdout(io.StringIO()),  # the laboratory prints the logs of its peers
        open_network_lab(Path(name)) as lab,
    ):
        compare(lab, given.after, write)


if __name__ == "__main__":
    main()
