"""A Consul agent and a peer get the same requests; the tests compare the responses by field.

differences.toml lists the known differences.
"""

import json
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final

import dns.message
import dns.query
import dns.rcode
import dns.rdatatype
import pytest
from manual import known_differences
from real.http_services import HttpService
from real.processes import Peers, RunningPeer, eventually, peers_in
from vendors.consul_programs import LIMIT, NODE, Agent, Answer, address, agent_in, ask, needs_consul

pytestmark = needs_consul

REQUESTS: Final = Path(__file__).with_name("consul_requests.txt")
MISTAKES: Final = Path(__file__).with_name("consul_mistakes.txt")
HEADERS: Final = ("Content-Type", "Allow", "X-Consul-")
# Servers listen above this port; those in the requests are below.
_OWN_PORTS: Final = 20000
# Values that are always different.
_UUID: Final = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_ADDRESS: Final = re.compile(r"^127\.0\.0\.1:\d+$")


def requests(file: Path) -> list[str]:
    """Return the requests of a file, each as one line."""
    return [line for line in file.read_text().splitlines() if line and line[0] != "#"]


class Player:
    """Sends requests to one server; `index=CURRENT` becomes the index of the last response."""

    def __init__(self, netloc: str) -> None:
        self._netloc = netloc
        self._indexes: dict[str, str] = {}

    def send(self, line: str) -> Answer:
        """Return the response to a line of a file."""
        method, path, *body = line.split(" ", 2)
        subject = path.partition("?")[0]
        path = path.replace("CURRENT", self._indexes.get(subject, "1"))
        answer = ask(self._netloc, method, path, *body)
        self._indexes[subject] = answer.headers.get("X-Consul-Index", "1")
        return answer


def differences(theirs: Answer, ours: Answer) -> Iterator[str]:
    """Yield the names of the fields that differ."""
    if theirs.status != ours.status:
        yield f"status is {ours.status}, not {theirs.status}"
        return
    shown, found = (
        {name: value for name, value in each.headers.items() if name.startswith(HEADERS)}
        for each in (theirs, ours)
    )
    yield from _in_documents(shown, found, "")
    if theirs.status >= 400 and theirs.body[:1] not in ("{", "["):
        # Refusals have their own words, but the same form.
        if bool(theirs.body) != bool(ours.body) or "\n" in ours.body.strip():
            yield "the refusal"
    elif theirs.headers.get("Content-Type") == "application/json":
        yield from _in_documents(theirs.json, ours.json, "")
    elif theirs.body != ours.body:
        yield "the body"


def _in_documents(theirs: Any, ours: Any, path: str) -> Iterator[str]:
    match theirs, ours:
        case dict(), dict():
            for name in sorted(theirs.keys() | ours.keys()):
                if name in theirs and name in ours:
                    yield from _in_documents(theirs[name], ours[name], f"{path}.{name}")
                else:
                    yield f"{path}.{name} is {'absent' if name in theirs else 'new'}"
        case list(), list() if any(isinstance(each, dict) for each in (*theirs, *ours)):
            named = ({_name(item): item for item in each} for each in (theirs, ours))
            yield from _in_documents(*named, path)
        case _:
            wanted, found = _constant(theirs, path), _constant(ours, path)
            if wanted != found:
                yield f"{path} is {json.dumps(found)}, not {json.dumps(wanted)}"


def _name(item: dict[str, Any]) -> str:
    """Return the name of a list's item in its path."""
    names = ("CheckID", "ServiceID", "Key", "Name", "Node", "Datacenter")
    if "Service" in item:
        return str(item["Service"]["ID"])
    return next(str(item[name]) for name in names if item.get(name))


def _range_of(number: int) -> str:
    """Return the narrowest type for a number: clients use what the real agent's numbers fit."""
    return next(f"{bits} bits" for bits in (31, 53, 64) if number < 1 << bits)


def _constant(value: Any, path: str) -> Any:
    """Return the value, or a constant for one that differs between any two servers."""
    if path.endswith(("Index", "LTime")) and int(value) > 0:
        return f"an index of {_range_of(int(value))}"
    if isinstance(value, list):
        return sorted(_constant(each, path) for each in value)
    if path.lower().endswith("port") and int(value) > _OWN_PORTS:
        return "a port of the server"
    if isinstance(value, str):
        return _ADDRESS.sub("an address", _UUID.sub("an ID", value))
    return value


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Agent]:
    """Yield a real agent."""
    with agent_in(tmp_path_factory.mktemp("agent")) as found:
        yield found


@pytest.fixture(scope="module")
def peer(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningPeer]:
    """Yield a peer that serves Consul's API and DNS."""
    with peers_in(tmp_path_factory.mktemp("peers")) as peers:
        yield peers.start(NODE, "--consul", "127.0.0.1:0", "--dns", "127.0.0.1:0")


def test_peers_answer_as_a_real_agent(agent: Agent, peer: RunningPeer) -> None:
    """differences.toml lists exactly the differences that exist."""
    seen: dict[str, str] = {}
    real, own = Player(agent.http), Player(address(peer, "consul"))
    for line in [*requests(REQUESTS), *requests(MISTAKES)]:
        theirs, ours = real.send(line), own.send(line)
        if line.startswith("PUT /v1/agent/"):
            agent.await_synced()
        for difference in differences(theirs, ours):
            # So that a pattern can allow a difference for one endpoint alone.
            endpoint = re.split(r"[/? ]", line.partition("/v1/")[2])[0]
            seen.setdefault(f"{line}: {difference} at /{endpoint}", f"\n   {theirs}\n   {ours}")
    listed = known_differences("consul-api.md")
    unlisted = [
        f"{name}{answers}"
        for name, answers in seen.items()
        if not any(each in name for each in listed)
    ]
    assert not unlisted, "\n".join(unlisted)
    stale = {each for each in listed if not any(each in name for name in seen)}
    assert not stale, "these responses do not differ"


def test_small_indexes_give_all_numbers_in_bodies_the_range_of_a_real_agents(
    peers: Peers, tmp_path: Path
) -> None:
    flags = "--consul", "127.0.0.1:0", "--consul-small-indexes"
    own, wider = Player(address(peers.start(NODE, *flags), "consul")), set()
    with agent_in(tmp_path) as agent:
        real = Player(agent.http)
        for line in requests(REQUESTS):
            texts = differences(real.send(line), own.send(line))
            wider |= {text.partition(" ")[0] for text in texts if re.search("(53|64) bits", text)}
    assert wider == {".X-Consul-Index"}


def test_mistakes_change_nothing(peer: RunningPeer) -> None:
    """A peer refuses each wrong request, and has the same services and keys afterwards."""
    player = Player(address(peer, "consul"))
    for line in requests(REQUESTS)[-2:]:
        assert player.send(line).status == 200

    def everything() -> list[tuple[str, str]]:
        paths = ("catalog/services", "catalog/nodes", "health/state/any", "kv/?recurse")
        found = [player.send(f"GET /v1/{path}") for path in paths]
        return [(each.headers["X-Consul-Index"], each.body) for each in found]

    before = everything()
    accepted = [line for line in requests(MISTAKES) if player.send(line).status < 400]
    assert not accepted
    assert everything() == before


@pytest.mark.parametrize(
    ("query", "change"),
    [
        ("health/service/new-1", 'agent/service/register {"Name": "new-1", "Port": 80}'),
        ("catalog/service/new-2", 'agent/service/register {"Name": "new-2", "Port": 80}'),
        ("catalog/services", 'agent/service/register {"Name": "new-3", "Port": 80}'),
        (
            "health/state/critical",
            'agent/service/register {"Name": "new-4", "Port": 80, "Check": {"TTL": "9m"}}',
        ),
        ("health/service/steady?passing", "agent/check/pass/service:steady"),
        ("health/checks/steady", "agent/check/warn/service:steady"),
        ("kv/new", "kv/new x"),
        ("kv/steady", "kv/steady y"),
        ("kv/stead?recurse", "kv/steady z"),
        ("kv/?keys", "kv/newer x"),
    ],
)
def test_a_blocking_query_returns_with_its_change(
    query: str, change: str, agent: Agent, peer: RunningPeer
) -> None:
    """A query waits for a change of its own subject, also if that does not exist yet."""
    for netloc in (agent.http, address(peer, "consul")):
        player = Player(netloc)
        for line in requests(REQUESTS)[-2:]:
            player.send(line)
        agent.await_synced()
        before = player.send(f"GET /v1/{query}")
        # It waits longer than the connection, so that only a change can answer it.
        waiting = f"/v1/{query}{'&' if '?' in query else '?'}wait=10m&index="
        with ThreadPoolExecutor(1) as thread:
            index = before.headers["X-Consul-Index"]
            after = thread.submit(ask, netloc, "GET", waiting + index)
            assert player.send(f"PUT /v1/{change}").status == 200
            assert after.result().body != before.body


@pytest.mark.parametrize(
    ("status", "definition"),
    [
        (200, {"HTTP": "http://127.0.0.1:PORT/health"}),
        (429, {"HTTP": "http://127.0.0.1:PORT/health"}),
        (302, {"HTTP": "http://127.0.0.1:PORT/health"}),
        (500, {"HTTP": "http://127.0.0.1:PORT/health", "Method": "POST"}),
        (500, {"TCP": "127.0.0.1:PORT"}),
    ],
)
def test_checks_find_the_status_that_a_real_agent_finds(
    status: int, definition: dict[str, str], agent: Agent, peer: RunningPeer
) -> None:
    """A service answers each check with this status."""
    service = HttpService("checked")
    service.status = status
    check = {name: text.replace("PORT", str(service.port)) for name, text in definition.items()}
    body = {"Name": "checked", "Port": service.port, "Check": {**check, "Interval": "1s"}}
    servers = (agent.http, address(peer, "consul"))
    try:
        for netloc in servers:
            ask(netloc, "PUT", "/v1/agent/service/register", json.dumps(body))
        found = [_first_result(netloc) for netloc in servers]
    finally:
        for netloc in servers:
            ask(netloc, "PUT", "/v1/agent/service/deregister/checked")
        service.stop()
    assert found[0] == found[1]


def _first_result(netloc: str) -> str:
    """Return the status of the check `service:checked` after its first run."""

    def result() -> Any:
        return ask(netloc, "GET", "/v1/agent/checks").json["service:checked"]

    eventually(lambda: result()["Output"] or result()["Status"] == "passing", LIMIT, pause=0.1)
    return str(result()["Status"])


NAMES: Final = [
    ("atlas.service.consul", "A"),
    ("atlas.service.consul", "AAAA"),
    ("atlas.service.consul", "SRV"),
    ("Atlas.Service.Consul", "A"),
    ("atlas.service.dc1.consul", "A"),
    ("v1.atlas.service.consul", "A"),
    ("v1.atlas.service.consul", "AAAA"),
    ("v3.atlas.service.consul", "A"),
    ("_atlas._tcp.service.consul", "SRV"),
    ("_atlas._v2.service.consul", "SRV"),
    ("none.service.consul", "A"),
    (f"{NODE}.node.consul", "A"),
    (f"{NODE}.node.dc1.consul", "A"),
    ("none.node.consul", "A"),
    ("7f000005.addr.dc1.consul", "A"),
    ("none.query.consul", "A"),
]


def resolve(server: str, name: str, kind: str) -> tuple[str, list[str]]:
    """Return the status of a response and its answers; ports have addresses instead of names."""
    host, _, port = server.rpartition(":")
    found = dns.query.udp(dns.message.make_query(name, kind), host, LIMIT, int(port))
    answers = [each for answer in found.answer for each in answer]
    if kind == "SRV":
        addresses = {
            more.name: str(more[0]) for more in found.additional if more.rdtype != dns.rdatatype.TXT
        }
        texts = [f"{addresses[each.target]} {each.port}" for each in answers]
    else:
        texts = [str(each) for each in answers]
    return dns.rcode.to_text(found.rcode()), sorted(texts)


def test_names_below_consul_resolve_as_at_a_real_agent(agent: Agent, peer: RunningPeer) -> None:
    """Names have the same addresses and ports; dns.md explains weights and targets."""
    registrations = [
        {"ID": "atlas-1", "Tags": ["v1"], "Port": 8001, "Address": "127.0.0.5"},
        {"ID": "atlas-2", "Tags": ["v2"], "Port": 8002},
        {"ID": "atlas-3", "Port": 8003, "Address": "fd00::7"},
        {"ID": "atlas-4", "Port": 8004, "Address": "127.0.0.8", "Check": {"TTL": "9m"}},
    ]
    own = address(peer, "consul")
    for registration in registrations:
        body = json.dumps({"Name": "atlas", **registration})
        for netloc in (agent.http, own):
            assert ask(netloc, "PUT", "/v1/agent/service/register", body).status == 200
    agent.await_synced()
    differ = {}
    for name, kind in NAMES:
        theirs, ours = (resolve(each, name, kind) for each in (agent.dns, address(peer, "dns")))
        if theirs != ours:
            differ[name, kind] = (theirs, ours)
    assert not differ


ALIASES: Final = {
    "wiki": "gate.service.consul",
    "tagged": "v1.gate.service.dc1.consul.",
    "hosted": f"{NODE}.node.consul",
    "chained": "wiki.service.consul",
    "itself": "itself.service.consul",
    "ping": "pong.service.consul",
    "pong": "ping.service.consul",
    "dangling": "none.service.consul",
}


def reached(server: str, name: str, kind: str) -> set[str]:
    """Return the addresses and ports that a client gets, with or without a CNAME before them."""
    host, _, port = server.rpartition(":")
    found = dns.query.tcp(dns.message.make_query(name, kind), host, LIMIT, int(port))
    kinds = ("A", "AAAA") if kind in {"SRV", "ANY"} else (kind,)
    rrsets = found.additional if kind == "SRV" else found.answer
    addresses = {str(each) for rrset in rrsets if rrset.rdtype.name in kinds for each in rrset}
    ports = [each.port for rrset in found.answer for each in rrset] if kind == "SRV" else [0]
    return {f"{address} {port}" for address in addresses for port in ports}


def test_aliases_lead_to_the_same_addresses_as_at_a_real_agent(
    agent: Agent, peer: RunningPeer
) -> None:
    """Consul passes on only one address of a chain, so that is compared when one is left."""

    def put(path: str, document: object = None) -> None:
        for netloc in (agent.http, address(peer, "consul")):
            assert ask(netloc, "PUT", f"/v1/{path}", json.dumps(document)).status == 200
        agent.await_synced()

    def compare(*skipped: str) -> None:
        names = [f"{name}.service.consul" for name in ALIASES if name not in skipped]
        questions = [(name, kind) for name in names for kind in ("A", "AAAA", "ANY", "SRV")]
        questions += [("front.node.consul", "A"), ("front.node.consul", "AAAA")]
        theirs, ours = (
            {question: reached(server, *question) for question in questions}
            for server in (agent.dns, address(peer, "dns"))
        )
        assert ours == theirs

    for number, host in enumerate(("127.0.0.7", "127.0.0.8", "fd00::8")):
        gate = {"ID": f"gate-{number}", "Address": host, "Tags": [f"v{number}"], "Port": 80}
        put("agent/service/register", {"Name": "gate", **gate})
    for name, target in ALIASES.items():
        put("agent/service/register", {"Name": name, "Address": target, "Port": 443})
    put("catalog/register", {"Node": "front", "Address": "gate.service.consul"})
    eventually(lambda: reached(address(peer, "dns"), "front.node.consul", "A"), LIMIT)
    compare("chained")
    put("agent/service/maintenance/gate-0?enable=true")
    compare()
    assert reached(agent.dns, "chained.service.consul", "SRV") == {"127.0.0.8 443", "fd00::8 443"}
