"""Attack a mesh in several ways, and measure the effect on its other members.

    python -m benchmarks attacks                        # this checkout alone
    python -m benchmarks attacks --against ../before    # another checkout before it

Each attack runs once with each checkout:

- mass death: `kill -9` of 20 of 23 real peers, while their host stays up. The figures are the
  seconds until the three others list all of them as dead, the seconds until each of the three does
  so or reports `degraded`, and the time in which any of them returned instances of dead peers as
  verified, without `degraded`.
- flood: a host with 100 ports sends valid datagrams to a real peer, 20,000 a second
  (`--datagrams`), each with 50 pings.
  Another host pings it as well, 50 times a second, and measures the round trips.
  A ping without an answer counts as 2 s. The attacker needs most of a CPU.
- invented members, a new epoch, and lies about a member: in simulated meshes, see
  `_simulated_attacks.py`.

Times above 60 s are shown as 60 s.
`watchers.py` measures the effect of hundreds of event streams.
"""

import argparse
import json
import os
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from benchmarks.support.checkouts import Side, compared
from benchmarks.support.options import argument_parser
from benchmarks.support.pings import PINGS_A_SECOND, Pinger
from benchmarks.support.report import quantile
from gossamer.cli.bench.peer_processes import real_mesh
from gossamer.gossip.envelope import ChecksumSeal
from gossamer.gossip.messages import Ping, encode_body

PEERS = 23
SURVIVORS = 3
LONGEST = 60.0
PORTS = 100
PINGS_IN_ONE = 50
FLOOD_SECONDS = 10.0
# Another address of loopback, so that the peer counts it as another host than the measuring one.
ATTACKER = "127.0.0.2"


def mass_death(side: Side) -> dict[str, float]:
    """Kill most peers of a mesh at the same moment."""
    with real_mesh(PEERS, python=side.python, source=side.root / "src") as processes:
        for process in processes:
            process.ask("register", id=f"of-{process.name}")
        for process in processes:
            process.ask("seen", id=f"of-{processes[-1].name}", patience=LONGEST)
        time.sleep(5.0)
        survivors, victims = processes[:SURVIVORS], processes[SURVIVORS:]
        began = time.monotonic()
        for victim in victims:
            victim.end()
        del processes[SURVIVORS:]
        warned: dict[str, float] = {}
        wrong = 0.0
        last = time.monotonic() - began
        while last < LONGEST:
            time.sleep(0.05)
            views = {each.name: each.ask("judge") for each in survivors}
            now = time.monotonic() - began
            for name, view in views.items():
                if view["degraded"] or view["living"] == SURVIVORS:
                    warned.setdefault(name, now)
            if any(v["verified"] > SURVIVORS and not v["degraded"] for v in views.values()):
                wrong += now - last
            last = now
            if all(view["living"] == SURVIVORS for view in views.values()):
                break
    degraded = max(warned.get(each.name, last) for each in survivors)
    return {
        "mass death: all are dead to all, s": last,
        "mass death: all others know it or say degraded, s": degraded,
        "mass death: dead shown as verified without degraded, s": wrong,
    }


def flood(side: Side, datagrams: int) -> dict[str, float]:
    """Send to a peer from many ports of one host."""
    with real_mesh(3, python=side.python, source=side.root / "src") as processes:
        victim = processes[0]
        time.sleep(3.0)
        before = victim.ask("count")
        pinger = Pinger(victim.address)
        pinger.ping()
        pinger.listen(time.monotonic() + 1.0)
        command = [sys.executable, __file__, "--flood", victim.address]
        command += ["--epoch", str(pinger.epoch), "--datagrams", str(datagrams)]
        attacker = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        doubted = []
        began = time.monotonic()
        for number in range(int(FLOOD_SECONDS * PINGS_A_SECOND)):
            if number % PINGS_A_SECOND == 0:
                status = processes[-1].ask("status", member=victim.name)["status"]
                doubted.append(status != ["alive"])
            pinger.ping()
            pinger.listen(began + (number + 1) / PINGS_A_SECOND)
        sent = int(attacker.communicate()[0])
        pinger.listen(time.monotonic() + 2.0)
        refused = victim.ask("count")["refused_rate"] - before["refused_rate"]
    taken = pinger.round_trips()
    return {
        "flood: datagrams sent a second": sent / FLOOD_SECONDS,
        "flood: ping, p50, ms": quantile(taken, 0.5),
        "flood: ping, p99, ms": quantile(taken, 0.99),
        "flood: refused for their rate, a second": refused / FLOOD_SECONDS,
        "flood: another peer doubts it, % of the time": 100 * sum(doubted) / len(doubted),
    }


def send_all(address: str, epoch: int, datagrams: int) -> None:
    """Act as the attacker, and print the number of datagrams that were sent."""
    host, _, port = address.rpartition(":")
    pings = [Ping(number, "") for number in range(PINGS_IN_ONE)]
    datagram = ChecksumSeal("default").seal(encode_body("p001", 1, pings, []), epoch)
    senders = []
    for _ in range(PORTS):
        sender = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        sender.bind((ATTACKER, 0))
        sender.connect((host, int(port)))
        senders.append(sender)
    sent, began = 0, time.monotonic()
    while (passed := time.monotonic() - began) < FLOOD_SECONDS:
        if sent >= passed * datagrams:
            time.sleep(0.001)
            continue
        for sender in senders:
            sender.send(datagram)
        sent += PORTS
    sys.stdout.write(f"{sent}\n")


def simulated(side: Side) -> dict[str, float]:
    """Run the simulated attacks with the code of a checkout."""
    script = Path(__file__).with_name("_simulated_attacks.py")
    command = [side.python, "-P", str(script)]
    done = subprocess.run(command, check=True, env=side.environment, stdout=subprocess.PIPE)
    found: dict[str, float] = json.loads(done.stdout)
    return found


def main() -> None:
    """Run the attacks, and print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--against", type=Path, help="the root of another checkout")
    parser.add_argument(
        "--datagrams", type=int, default=20_000, help="datagrams of the flood per second"
    )
    parser.add_argument("--only", help="the beginning of the names of attacks to run")
    parser.add_argument("--flood", help=argparse.SUPPRESS)
    parser.add_argument("--epoch", type=int, help=argparse.SUPPRESS)
    given = parser.parse_args()
    if given.flood is not None:
        send_all(given.flood, given.epoch, given.datagrams)
        return

    sides = compared(given.against)
    tables: list[dict[str, float]] = [{} for _ in sides]
    attacks: dict[str, Callable[[Side], dict[str, float]]] = {
        "mass death": mass_death,
        "flood": partial(flood, datagrams=given.datagrams),
        "simulated attacks": simulated,
    }
    for name, attack in attacks.items():
        if not name.startswith(given.only or ""):
            continue
        for side, table in zip(sides, tables, strict=True):
            load = os.getloadavg()[0]
            sys.stderr.write(f"{name}, {side.label}; load of the machine {load:.1f}\n")
            table.update(attack(side))

    sys.stdout.write(" " * 60 + "".join(f"{side.label:>12}" for side in sides) + "\n")
    for label in tables[0]:
        values = "".join(f"{table[label]:12,.2f}" for table in tables)
        sys.stdout.write(f"{label:60}{values}\n")


if __name__ == "__main__":
    main()
