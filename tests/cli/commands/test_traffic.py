"""`gossamer traffic` and `gossamer canary`, with a real peer."""

import subprocess
from collections.abc import Iterator
from functools import partial

import pytest
from real.command_line import gossamer
from real.processes import GOSSAMER, RunningPeer, eventually, peers_in

from gossamer.client import attach

pytestmark = pytest.mark.processes
KEY = "gossamer/traffic/orders"


@pytest.fixture(scope="module")
def peer(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningPeer]:
    with peers_in(tmp_path_factory.mktemp("peers")) as starter:
        peer = starter.start("a")
        peer.register("orders", "old")
        yield peer


def test_a_canary_comes_and_goes(peer: RunningPeer) -> None:
    """The command says who does not follow it, and when it has no effect; other rules stay."""
    assert gossamer("traffic", "orders", "--timeout", "2s", http=peer.http).code == 0
    begun = gossamer("canary", "orders", "v2", "5%", http=peer.http)
    assert begun.out == 'orders: timeout = "2s", canary = "v2 5%"\n'
    assert "These ignore a canary: plain lookups" in begun.err
    assert "Caddy follow only 0% and 100%" in begun.err
    assert "Caddy" not in gossamer("canary", "orders", "v2", "100%", http=peer.http).err
    assert "No instance is v2" in begun.err
    peer.register("orders", "new", metadata={"version": "v2"})
    assert "No instance" not in gossamer("canary", "orders", "v2", "10", http=peer.http).err
    ended = gossamer("canary", "orders", "none", http=peer.http)
    assert ended.out == 'orders: timeout = "2s"\n'


def test_failover_is_one_rule_among_the_others(peer: RunningPeer) -> None:
    both = gossamer("traffic", "bills", "--failover", "us,ap", "--retries", "1", http=peer.http)
    assert both.out == 'bills: retries = 1, failover = "us,ap"\n'
    assert "knows no other region" in both.err
    assert gossamer("traffic", "bills", "--retries", "2", "--failover", "?", http=peer.http).code
    shown = gossamer("traffic", "bills", http=peer.http).out
    assert "retries = 1" in shown
    assert 'failover = "us,ap"' in shown
    gossamer("traffic", "bills", "none", http=peer.http)
    assert gossamer("traffic", "bills", http=peer.http).code == 1


def test_a_slip_in_the_name_shows_when_rules_are_undone(peer: RunningPeer) -> None:
    assert "did you mean orders?" in gossamer("canary", "ordrs", "none", http=peer.http).err


def test_rules_are_undone_without_the_right_to_read(tmp_path) -> None:
    token = "0f1e2d3c4b5a69788796a5b4c3d2e1f0"
    file = tmp_path / "tokens.toml"
    file.write_text(f'[deploy]\ntoken = "{token}"\nscopes = ["traffic:orders"]\n')
    file.chmod(0o600)
    with peers_in(tmp_path) as peers:
        disk = "--data-dir", str(tmp_path / "data")
        peer = peers.start("guarded", "--http-token-file", str(file), *disk)
        undone = gossamer("traffic", "orders", "none", http=peer.http, GOSSAMER_TOKEN=token)
    assert (undone.code, undone.out, undone.err) == (0, "orders: no traffic rules\n", "")


def test_one_command_undoes_all_rules(peer: RunningPeer) -> None:
    """It writes `none`, since a deletion is forgotten after two days."""
    gossamer("canary", "orders", "v2", "5%", http=peer.http)
    gossamer("traffic", "orders", "--retries", "1", http=peer.http)
    shown = gossamer("traffic", http=peer.http).out.splitlines()[1]
    assert "retries = 1" in shown
    assert gossamer("traffic", "orders", "none", http=peer.http).code == 0
    assert gossamer("kv", "get", KEY, http=peer.http).out == "none"
    assert gossamer("traffic", http=peer.http).err == "No service has traffic rules.\n"
    assert gossamer("traffic", "orders", http=peer.http).code == 1


def test_namespaces_have_rules_of_their_own(peer: RunningPeer) -> None:
    given = ("traffic", "orders", "--namespace", "staging")
    assert gossamer(*given, "--retries", "0", http=peer.http).out == "staging/orders: retries = 0\n"
    assert "staging/orders" in gossamer(*given, http=peer.http).out
    assert "staging/orders" in gossamer("traffic", "--namespace", "*", http=peer.http).out
    assert "staging/orders" not in gossamer("traffic", http=peer.http).out
    assert gossamer("traffic", "orders", http=peer.http).code == 1


@pytest.mark.parametrize(
    ("arguments", "why"),
    [
        (("canary", "orders", "v2"), "Give a version with its share"),
        (("canary", "orders", "none", "5%"), "Give a version with its share"),
        (("canary", "orders", "v2", "500%"), "as in 'v2 5%', not 'v2 500%'"),
        (("traffic", "orders", "--retries", "many"), "from 0 to 10, not 'many'"),
        (("traffic", "orders", "none", "--retries", "1"), "not both"),
        (("traffic", "--retries", "1"), "Name the service"),
    ],
)
def test_wrong_rules_are_refused(peer: RunningPeer, arguments: tuple[str, ...], why: str) -> None:
    refused = gossamer(*arguments, http=peer.http)
    assert refused.code == 2
    assert why in refused.err


def test_commands_have_a_namespace_of_their_own(peer: RunningPeer) -> None:
    """A full name wins over it, and events are those of the namespace."""
    for service in ("bills", "blue/bills"):
        made = gossamer(
            "register", service, "--port", "1", http=peer.http, GOSSAMER_NAMESPACE="red"
        )
        assert made.code == 0
    shown = gossamer("events", "--kind", "instance", "--namespace", "blue", http=peer.http).out
    assert [" of blue/bills " in line for line in shown.splitlines()] == [True]


def test_rules_are_for_one_namespace(peer: RunningPeer) -> None:
    refused = gossamer("traffic", "orders", "--namespace", "*", http=peer.http)
    assert refused.err.startswith("Error: The namespace '*' means all")


def test_a_service_shows_the_default_failover_unless_it_is_exempt(peer: RunningPeer) -> None:
    gossamer("traffic", "stage/*", "--failover", "us", http=peer.http)
    assert 'failover = "us"' in gossamer("traffic", "stage/db", http=peer.http).out
    assert gossamer("traffic", "other/db", http=peer.http).code == 1
    gossamer("traffic", "stage/db", "--failover", "none", http=peer.http)
    assert gossamer("traffic", "stage/db", http=peer.http).code == 1


def test_commands_and_attached_programs_follow_each_change_of_a_canary(peer, tmp_path):
    peer.register("orders", "new", address="127.0.0.2", tags=["v2"])
    (template := tmp_path / "weights.j2").write_text(
        '{% for each in lookup("orders") if each.weight %}{{ each.id == "new" }} {% endfor %}'
    )
    rendered = tmp_path / "weights"
    command = [*GOSSAMER, "render", template, rendered, "--http", peer.http]

    def all_choose(is_new):
        in_file = set(rendered.read_text().split()) if rendered.exists() else None
        chosen = {attached.choose("orders").id == "new" for _ in range(50)}
        return (in_file, chosen) == ({str(is_new)}, {is_new})

    with subprocess.Popen(command) as render, attach(peer.http) as attached:
        try:
            for share, is_new in ("100%", True), ("0%", False):
                assert gossamer("canary", "orders", "v2", share, http=peer.http).code == 0
                eventually(partial(all_choose, is_new), 30)
                for _ in range(8):
                    chosen = gossamer("lookup", "orders", "--one", http=peer.http).out
                    assert chosen.startswith("127.0.0.2:") is is_new
        finally:
            render.terminate()
