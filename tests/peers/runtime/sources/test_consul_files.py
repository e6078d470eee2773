"""Service definitions of Consul agents."""

import json
from pathlib import Path
from typing import Any

import pytest
from vendors.consul import open_client
from virtual.whole_peers import open_town

from gossamer.peers import ConfigError
from gossamer.peers.model import Registration
from gossamer.peers.runtime.health import read_checks
from gossamer.peers.runtime.sources.files import read_services

# Consul 1.7.3 accepts this file, and registers `billing-2` and `redis`.
TAKEN = {
    "Service": {
        "ID": "billing-2",
        "name": "billing",
        "Tags": ["v2", "eu"],
        "port": 8443,
        "address": "10.0.0.7",
        "meta": {"team": "x"},
        "weights": {"passing": 5, "warning": 1},
        "enable_tag_override": True,
        "check": {
            "id": "web",
            "name": "HTTPS on 8443",
            "http": "https://localhost:8443/health",
            "header": {"X-Ask": ["a", "b"]},
            "tls_skip_verify": True,
            "interval": "10s",
            "DeregisterCriticalServiceAfter": "90m",
            "failures_before_critical": 3,
        },
    },
    "services": [
        {
            "name": "redis",
            "id": "redis",
            "port": 6379,
            "checks": [
                {"script_args": ["/bin/true"], "interval": "5s", "token": "t"},
                {"tcp": "localhost:6379", "interval": "10s", "timeout": "1s"},
                {"ttl": "30s", "notes": "n", "status": "passing"},
                {"alias_service": "billing-2"},
            ],
        }
    ],
    "checks": [{"service_id": "billing-2", "name": "db", "tcp": "db:5432", "interval": "5s"}],
    "disable_update_check": True,
}


def read(path: Path, document: Any) -> tuple[Registration, ...]:
    """Return the registrations from a file with this document."""
    path.write_text(json.dumps(document))
    return read_services(path)


def test_a_definition_means_what_it_means_to_consul(tmp_path: Path) -> None:
    """Every field of a service and of a check has its counterpart."""
    cache, redis = sorted(read(tmp_path / "a.json", TAKEN), key=lambda each: each.service)
    assert (cache.service, cache.id, cache.port, cache.address) == (
        "billing", "billing-2", 8443, "10.0.0.7",
    )  # fmt: skip
    assert (cache.tags, cache.metadata, cache.weight) == (("v2", "eu"), {"team": "x"}, 5)
    assert cache.checks == [
        {
            "name": "HTTPS on 8443",
            "http": "https://localhost:8443/health",
            "headers": {"X-Ask": "a, b"},
            "verify": False,
            "interval": "10s",
            "timeout": "10s",
            "deregister_after": "90m",
            "fall": 3,
            "consul": True,
            "redirects": "any",
        },
        {"name": "db", "tcp": "db:5432", "interval": "5s", "timeout": "10s"}
        | {"fall": 1, "consul": True},
    ]
    assert redis.id is None  # every host may have a `redis`
    assert [each.name for each in read_checks(redis.checks)] == [
        "check", "check 2", "check 3", "check 4",
    ]  # fmt: skip
    assert redis.checks is not None
    assert redis.checks[0]["script"] == ["/bin/true"]
    assert redis.checks[-1]["alias"] == "billing/billing-2"


@pytest.mark.parametrize(
    ("document", "said"),
    [
        ({"service": {"name": "a", "port": "80"}}, r"a.json, service 1: port must be an integer"),
        ({"services": [{"name": "a", "port": 1}, {"port": 2}]}, "service 2: name is missing"),
        ({"service": {"name": "a", "prot": 1}}, "a.json, service 1: .* has no field 'prot'"),
        (
            {"services": [{"name": "a", "port": 1}, {"name": "b", "port": 2, "check": {"os": 1}}]},
            "a.json, service 2: .* check with 'os'",
        ),
        ({"service": {"name": "a", "port": 1, "check": "x"}}, "a check must be a JSON object"),
        ({"service": {"name": "a", "port": 1, "tags": "x"}}, "service 1: tags must be a list"),
        ({"check": {"service_id": "x", "ttl": "5s"}}, "for the service 'x': move it"),
        ({"service": {"namespace": "a", "check": {"namespace": "b"}}}, "'a' and 'b' are both"),
        ([], "the file must be a JSON object"),
    ],
)
def test_a_mistake_is_named_with_its_service(tmp_path: Path, document: Any, said: str) -> None:
    """Nothing in the file is registered."""
    with pytest.raises(ConfigError, match=said):
        read(tmp_path / "a.json", document)


def test_a_comma_at_the_end_is_refused_with_a_line(tmp_path: Path) -> None:
    path = tmp_path / "a.json"
    path.write_text('{"service": {\n  "name": "a",\n  "port": 80,\n}}\n')
    with pytest.raises(ConfigError, match=r"a.json is not JSON: .* \(at line 3\)"):
        read_services(path)


def test_a_service_and_its_checks_keep_their_namespace(tmp_path: Path) -> None:
    """`default` is Consul's name for the default one."""
    services = [{"name": "db", "port": 1, "namespace": each} for each in ("default", "staging")]
    check = {"service_id": "db", "namespace": "staging", "ttl": "5s"}
    found = read(tmp_path / "a.json", {"services": services, "check": check})
    assert [(each.full_name, len(each.checks or ())) for each in found] == [
        ("db", 0), ("staging/db", 1),
    ]  # fmt: skip


def test_long_tags_a_first_status_and_a_server_name_are_kept(tmp_path: Path) -> None:
    """They mean what they mean at Consul's port."""
    check = {"http": "https://localhost:8443/", "tls_server_name": "db.test", "status": "passing"}
    service = {"name": "db", "port": 1, "tags": ["a", "x" * 140], "check": check}
    (found,) = read(tmp_path / "a.json", {"service": service})
    assert (found.tags, found.foreign) == (("a",), f'consul{{"tags":["{"x" * 140}"]}}')
    assert found.status == "UP"
    assert [(each["http"], each["server_name"]) for each in found.checks or ()] == [
        ("https://localhost:8443/", "db.test")
    ]


def test_a_list_of_one_object_counts_as_that_object(tmp_path):
    def as_blocks(value):
        if isinstance(value, dict):
            return [{name: as_blocks(inner) for name, inner in value.items()}]
        return value

    wan = {"tagged_addresses": {"wan": {"address": "198.51.100.7", "port": 443}}}
    document = TAKEN | {"Service": TAKEN["Service"] | wan}
    assert read(tmp_path / "a.json", as_blocks(document)) == read(tmp_path / "a.json", document)


@pytest.mark.parametrize(
    "odd",
    [
        {"weights": {"warning": "low"}},
        {"tagged_addresses": {"lan": "10.0.0.1", "wan": {"port": [1]}}},
        {"check": {"ttl": "5s", "notes": 7, "status": "fine"}},
        {"check": {"ttl": "5s", "notes": "x" * 60_000}},
    ],
)
async def test_a_field_that_only_consuls_port_shows_ends_no_service(autojump_clock, tmp_path, odd):
    plain = {"name": "db", "port": 1, "check": {"ttl": "5s"}}
    (tmp_path / "a.json").write_text(json.dumps({"service": plain | odd}))
    async with (
        open_town() as town,
        open_client(await town.start(1, services_dir=tmp_path)) as client,
    ):
        assert list(await client.read("agent/checks")) == ["service:db"]


def test_an_invalid_status_and_warning_weight_are_named(tmp_path, caplog):
    odd = {"check": {"ttl": "5s", "status": "Passing"}, "weights": {"warning": "low"}}
    read(tmp_path / "a.json", {"service": {"name": "db", **odd}})
    assert "the status 'Passing' of a check" in caplog.text
    assert "weights.warning in a service file is ignored" in caplog.text


def test_the_namespace_of_a_file_is_that_of_its_services(tmp_path: Path) -> None:
    service = {"name": "db", "port": 1}
    (found,) = read(tmp_path / "a.json", {"namespace": "red", "services": [service]})
    assert found.full_name == "red/db"
    with pytest.raises(ConfigError, match="'blue' and 'red' are both named"):
        read(tmp_path / "a.json", {"namespace": "red", "service": service | {"namespace": "blue"}})


@pytest.mark.parametrize("check", [{"name": "x", "os_service": "x"}, {"name": "x", "ttl": "soon"}])
def test_a_faulty_check_of_the_node_leaves_the_services(
    tmp_path: Path, check: Any, caplog: pytest.LogCaptureFixture
) -> None:
    (found,) = read(tmp_path / "a.json", {"service": {"name": "db", "port": 1}, "check": check})
    assert found.service == "db"
    assert "a node check in a service file is left out" in caplog.text
