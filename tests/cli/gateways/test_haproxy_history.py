"""`haproxy sync` repairs a model of HAProxy after changes, reloads and interrupted updates."""

from dataclasses import dataclass, field
from functools import partial
from random import Random

import pytest
import trio
from real.command_line import gossamer

from gossamer.cli.common import daemon
from gossamer.cli.gateways import _haproxy_sync
from gossamer.cli.gateways._haproxy_sync import HaproxySync, RuntimeApi
from gossamer.cli.gateways._pools import Pools
from gossamer.cli.gateways._service_watch import ServiceWatch
from gossamer.cli.gateways.command import _read_line
from gossamer.peers.model import Lookup, Reason
from gossamer.testing import make_instance

STATE_BITS = {"ready": 0, "maint": 1, "drain": 8}
STATE_OF_STATUS = {"UP": "ready", "DOWN": "maint", "OUT_OF_SERVICE": "drain"}


@dataclass
class Server:
    weight: int
    state: str = "maint"
    checks: set = field(default_factory=set)
    id: int = field(default=0, compare=False)


class Haproxy:
    """As in the real program, a new server is in maintenance, and its checks are off."""

    def __init__(self):
        self.servers = {}
        self.has_connections = False
        self.commands_until_failure = -1
        self.refusals = {}
        self.changes = 0

    async def ask(self, command):
        self.commands_until_failure -= 1
        if self.commands_until_failure == 0:
            raise OSError("too slow") if self.changes % 2 else TimeoutError(None, "too slow")
        verb, subject, path, *arguments = command.split()
        if verb in self.refusals:
            return self.refusals[verb]
        if verb == "show":
            rows = [
                f"{name} {name.replace(':', ' ')} {STATE_BITS[server.state]} {server.weight}"
                f" {server.id}"
                for name, server in self.servers.items()
            ]
            columns = "srv_name srv_addr srv_port srv_admin_state srv_uweight srv_id"
            return "\n".join([f"1\n# {columns}", *rows])
        self.changes += 1
        name = path.removeprefix("web/")
        match verb, *arguments:
            case "add", _, "weight", weight, "id", number, *_:
                assert all(server.id != int(number) for server in self.servers.values())
                self.servers[name] = Server(int(weight), id=int(number))
                return "New server registered."
            case ("del",) if self.has_connections or self.servers[name].state != "maint":
                return "Server still has connections attached to it, cannot remove it."
            case ("del",):
                del self.servers[name]
                return "Server deleted."
            case "set", "state", state:
                self.servers[name].state = state
            case "set", "weight", weight:
                self.servers[name].weight = int(weight)
            case ("enable",):
                self.servers[name].checks.add(subject)
            case ("disable",):
                self.servers[name].checks.discard(subject)
        return ""


class Watch:
    """Passes on the instances of `orders` once they were requested."""

    def __init__(self):
        self.pools = Pools()
        self.changed = trio.Event()
        self.requests = 0

    def supply(self, _missing):
        self.requests += 1

    def show(self, *instances, reasons=()):
        assert self.requests == 1
        self.pools.store_lookup(Lookup("orders", instances, reasons=reasons))
        self.changed.set()
        self.changed = trio.Event()


@pytest.fixture
def log(monkeypatch):
    lines = []
    monkeypatch.setattr(_haproxy_sync, "note", lines.append)
    monkeypatch.setattr(_haproxy_sync, "notify_ready", lambda: lines.append("ready"))
    return lines


async def start(nursery, parameters=""):
    haproxy = Haproxy()
    watch = Watch()
    nursery.start_soon(HaproxySync(watch, haproxy, {"web": "orders"}, {}, parameters).serve)
    await trio.sleep(2)
    return haproxy, watch


@pytest.mark.long
@pytest.mark.parametrize(
    ("parameters", "checks"), [("", set()), ("check", {"health"}), ("agent-check", {"agent"})]
)
async def test_servers_converge_with_their_checks(parameters, checks, log, nursery, autojump_clock):
    rng = Random(1)
    haproxy, watch = await start(nursery, parameters)
    for _ in range(100):
        instances = [
            make_instance(
                port=port, status=rng.choice([*STATE_OF_STATUS]), weight=rng.randint(1, 3)
            )
            for port in rng.sample(range(1, 5), rng.randrange(5))
        ]
        haproxy.has_connections = rng.random() < 0.5
        haproxy.commands_until_failure = rng.randrange(6)
        watch.show(*instances)
        await trio.sleep(0.1)
        haproxy.commands_until_failure = -1
        if rng.random() < 0.2:
            haproxy.servers.clear()  # a reload
        await trio.sleep(0.5)

        wanted = {instance.netloc: STATE_OF_STATUS[instance.status] for instance in instances}
        for name, server in haproxy.servers.items():
            assert server.state == wanted.get(name, "maint")
            assert server.checks == checks or server.state == "maint"
            assert name in wanted or (haproxy.has_connections and "agent" not in server.checks)
        for instance in instances:
            if instance.status == "UP":
                assert (
                    haproxy.servers[instance.netloc].weight == 64 * instance.weight
                    or "agent" in checks
                )
        changes = haproxy.changes
        await trio.sleep(0.5)
        assert haproxy.changes == changes or haproxy.has_connections
    assert {line.split()[0] for line in log} == {"ready", "New", "Server", "HAProxy"}
    assert all(line.endswith("(too slow).") for line in log if line.startswith("HAProxy"))


async def test_a_problem_is_logged_once_each_time_and_delays_readiness(
    log, nursery, autojump_clock
):
    haproxy, watch = await start(nursery)

    async def expect(*texts):
        await trio.sleep(2)
        assert len(log) == len(texts), log
        assert all(text in line for text, line in zip(texts, log, strict=True)), log
        log.clear()

    watch.show(reasons=(Reason("partition", "peers are missing"),))
    await expect("web stays as it is")
    haproxy.refusals = {"add": "Permission denied"}
    watch.show(make_instance(address="orders.example"))
    await expect("has no known IP address")
    haproxy.refusals["set"] = "No such server."
    watch.show(make_instance())
    await expect("Permission denied", "No such server")
    haproxy.refusals = {}
    await expect("New server registered: web/10.0.0.1", "ready")
    for refusal in ("Can't find backend.", "", ""):
        haproxy.refusals = {"show": refusal}
        await expect(f"does not show the servers of web: {refusal or 'no answer'}")
        haproxy.refusals = {}
        await expect()


@pytest.mark.parametrize(
    ("socket", "address"),
    [("[::1]:99", ("::1", 99)), *((path, (path,)) for path in ("run/a:99", "a:b", "99"))],
)
@pytest.mark.parametrize(
    ("response", "error"),
    [(b"Done.\n", None), (b"too long", "incomplete"), (None, "no response within 5 s")],
)
async def test_a_response_is_limited(socket, address, response, error, monkeypatch, autojump_clock):
    ours, theirs = trio.testing.memory_stream_pair()

    async def connect(*target):
        assert target == address
        return ours

    monkeypatch.setattr(trio, "open_tcp_stream", connect)
    monkeypatch.setattr(trio, "open_unix_socket", connect)
    monkeypatch.setattr(_haproxy_sync, "_ANSWER_LIMIT", 6)
    if response:
        await theirs.send_all(response)
        await theirs.send_eof()
    if error:
        with pytest.raises(OSError, match=error):
            await RuntimeApi(socket).ask("help")
    else:
        assert await RuntimeApi(socket).ask("help") == "Done."
    assert await theirs.receive_some() == b"help\n"


def test_the_command_syncs_only_the_instances_of_its_filter(monkeypatch):
    haproxy = Haproxy()

    async def serve(watch, task_status):
        instances = [make_instance(port=1, tags=("v2",)), make_instance(port=2)]
        watch.pools.store_lookup(Lookup("orders", instances))
        task_status.started()

    async def for_a_second(work):
        with trio.move_on_after(1):
            await work()

    clock = trio.testing.MockClock(autojump_threshold=0)
    monkeypatch.setattr(daemon, "run_until_stopped", partial(trio.run, for_a_second, clock=clock))
    monkeypatch.setattr(ServiceWatch, "serve", serve)
    monkeypatch.setattr(RuntimeApi, "ask", haproxy.ask)
    assert gossamer("haproxy", "sync", "orders=web", "--tag", "v2").code == 0
    assert haproxy.servers == {"10.0.0.1:1": Server(64, "ready", {"health"})}


@pytest.mark.parametrize("question", [b"orders/one\n", b"x" * 1024], ids=["line", "too long"])
async def test_an_agent_reads_no_further_than_a_line_or_its_limit(question, autojump_clock):
    ours, theirs = trio.testing.memory_stream_pair()
    await theirs.send_all(question)
    with trio.fail_after(1):
        assert await _read_line(ours) == question.decode().strip()
