"""The defaults that keep other hosts out."""

import json

import pytest
from real.command_line import gossamer
from real.namespaces import needs_namespaces
from real.processes import eventually

pytestmark = [*needs_namespaces(), pytest.mark.long]

LIMIT = 60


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
