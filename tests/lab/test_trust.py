"""The defaults that keep other hosts out, and the upgrade of a mesh that runs without a key."""

import json
import sys
from collections import Counter
from contextlib import ExitStack
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

import pytest
from real.command_line import gossamer
from real.namespaces import needs_namespaces
from real.needed import needs
from real.processes import GOSSAMER, eventually, everywhere, meanwhile
from releases.versions import earlier_version

pytestmark = [*needs_namespaces(), pytest.mark.long]

LIMIT = 60
GATEWAY = Path(__file__).parents[2] / "deploy/haproxy/dns.cfg"
STEP = ["env", "GOSSAMER_TRUST_NETWORK=gossip"]


class KeylessMesh:
    """Three peers of 0.21.0; HAProxy asks only the first seed, and the others run `orders`."""

    def __init__(self, lab, stack):
        self.old = earlier_version(lab.directory / "old", "bba3c6165")
        self.hosts = lab.hosts(3)
        self.results = Counter()
        for host in self.hosts[1:]:
            service = {"name": "orders", "port": 8080, "checks": [{"tcp": True, "interval": 1}]}
            (host.directory / "services").mkdir()
            (host.directory / "services/orders.json").write_text(json.dumps({"service": service}))
            serve = f"exec {sys.executable} -m http.server -d {host.directory} 8080 2>/dev/null"
            stack.enter_context(host.start("sh", "-c", serve))
        self.peers = [self.start(number, self.old) for number in range(3)]
        self.await_whole()
        stack.enter_context(self.hosts[0].start("sh", "-c", f"exec haproxy -q -f {GATEWAY}"))
        eventually(self.call, LIMIT)
        stack.enter_context(meanwhile({"calls succeed": self.call}))

    def start(self, number, program, *flags, serves=True):
        host, flags = self.hosts[number], [*flags, "--dns", "127.0.0.1:8600"]
        if number:
            flags += ["--join", self.hosts[0].seed, f"--services-dir={host.directory}/services"]
        return host.peer(host.name, *flags, program=program, serves=serves)

    def restart(self, number, program, *flags, serves=True):
        self.peers[number].stop()
        self.peers[number] = self.start(number, program, *flags, serves=serves)
        return self.peers[number]

    def await_whole(self):
        everywhere(self.peers, lambda peer: len(peer.lookup("orders")) == 2, LIMIT)
        everywhere(self.peers, lambda peer: len(peer.members("alive")) == 3, LIMIT)

    def await_calls(self, count=40):
        """Let HAProxy see the present state: it asks DNS twice a second."""
        wanted = self.results.total() + count
        eventually(lambda: self.results.total() >= wanted, LIMIT)

    def call(self):
        def get():
            try:
                with build_opener(ProxyHandler({})).open("http://127.0.0.1:8000/", timeout=10):
                    return True
            except OSError:
                return False

        result = self.hosts[0].call(get)
        self.results[result] += 1
        return result


@pytest.fixture
def mesh(untrusted_lab):
    with ExitStack() as stack:
        yield KeylessMesh(untrusted_lab, stack)


@needs("haproxy")
def test_with_the_step_no_call_fails_in_an_upgrade_and_a_rollback(mesh):
    for program, order in (GOSSAMER, (0, 1, 2)), (mesh.old, (2, 1, 0)):
        for number in order:
            # Without a disk, a seed of 0.21.0 serves an empty registry until its mesh finds it.
            mesh.restart(number, [*STEP, *program], f"--data-dir={mesh.hosts[number].directory}/d")
            mesh.await_whole()
            mesh.await_calls()


@needs("haproxy")
def test_without_the_step_each_peer_names_the_fix_and_no_call_fails(mesh):
    code, log = mesh.restart(2, GOSSAMER, serves=False).ended()
    assert (code, STEP[1] in log) == (2, True), log
    mesh.peers[2] = mesh.start(2, [*STEP, *GOSSAMER])
    mesh.await_whole()
    mesh.await_calls()

    seed = mesh.restart(0, GOSSAMER)
    eventually(lambda: STEP[1] in seed.reasons().get("not-joined", ""), 10)
    assert seed.logged(STEP[1])
    assert seed.gossamer("ready").code == 1
    mesh.await_calls(100)

    mesh.restart(0, [*STEP, *GOSSAMER])
    mesh.await_whole()
    mesh.await_calls()


@pytest.mark.parametrize("has_secrets", [False, True])
def test_a_host_without_secrets_reads_and_changes_nothing(untrusted_lab, has_secrets):
    host, other = untrusted_lab.hosts(2)
    flags, variables = [], {}
    if has_secrets:
        key, tokens = str(host.directory / "mesh.key"), str(host.directory / "tokens.toml")
        gossamer("keygen", key)
        variables["GOSSAMER_TOKEN"] = gossamer("tokengen", "ops", "all", "--file", tokens).out
        flags = ["--key-file", key, "--http-token-file", tokens, "--http", "0.0.0.0:8761"]
    host.peer("a", *flags)

    def at_home(*words):
        return host.call(lambda: gossamer(*words, **variables))

    assert at_home("kv", "put", "db/password", "x").code == 0
    stranger = other.peer("b", "--join", host.seed, "--trust-network", "gossip")
    stranger.register("orders", "false")
    cause = "encrypts with key 1" if has_secrets else "admits only its own host"
    eventually(lambda: cause in stranger.reasons()["not-joined"], LIMIT)
    assert stranger.gossamer("kv", "get", "db/password").code != 0
    for words in (
        ("kv", "get", "db/password"),
        ("kv", "put", "db/password", "y"),
        ("register", "orders", "--port", "80"),
        ("leave",),
    ):
        outcome = other.call(lambda words=words: gossamer(*words, http=f"{host.address}:8761"))
        assert (outcome.code != 0, outcome.out) == (True, ""), words

    assert at_home("kv", "get", "db/password").out.strip() == "x"
    assert "orders" not in at_home("services").out
    assert len(json.loads(at_home("members", "--json").out)["members"]) == 1
