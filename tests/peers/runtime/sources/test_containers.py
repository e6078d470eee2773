"""Containers as services, with documents of Podman 4.3 and Docker 20.10."""

from pathlib import Path
from typing import Any

import pytest
import trio
from real.json_api import Said, Told
from trio.testing import MockClock
from vendors.container_engine import Engine, container
from virtual.whole_peers import ids, open_town, until

from gossamer.peers import ConfigError
from gossamer.peers.runtime.health import GrpcCheck, HttpCheck, read_checks
from gossamer.peers.runtime.sources.containers import (
    EngineOptions,
    offers_of,
    read_engine,
    share_ports,
)


def summary(description: dict[str, Any]) -> list[tuple[object, ...]]:
    """Return service, id, address and port of every instance."""
    wanted = [each.registration for each in offers_of(description, "h")]
    return [(each.service, each.id, each.address, each.port) for each in wanted]


TWO = {
    "80/tcp": [{"HostIp": "0.0.0.0", "HostPort": "8080"}, {"HostIp": "::", "HostPort": "8080"}],
    "53/udp": [{"HostIp": "10.0.0.5", "HostPort": "5353"}],
    "9000/tcp": None,
}


@pytest.mark.parametrize(
    ("description", "expected"),
    [
        (container(), [("orders", "h:b1:80", None, 8080)]),
        (container(env=()), [("web", "h:b1:80", None, 8080)]),
        (container(env=(), image="r.io:5000/a/db@sha256:0"), [("db", "h:b1:80", None, 8080)]),
        (container(env=("SERVICE_IGNORE=false",)), []),
        (container(labels={"SERVICE_NAME": "l"}), [("l", "h:b1:80", None, 8080)]),
        (container(env=("SERVICE_ID=o1",)), [("web", "o1", None, 8080)]),
        (
            container(ports=TWO),
            [
                ("orders-80", "h:b1:80", None, 8080),
                ("orders-53", "h:b1:53:udp", "10.0.0.5", 5353),
            ],
        ),
        (
            container(ports=TWO, env=("SERVICE_80_NAME=web", "SERVICE_53_IGNORE=1")),
            [("web", "h:b1:80", None, 8080)],
        ),
        (container(ports={}), []),
        (container(network="host"), [("orders", "h:b1:80", None, 80)]),
        (
            container(network="host", exposed=None, env=("SERVICE_81_NAME=x",)),
            [("x", "h:b1:81", None, 81)],
        ),
    ],
)
def test_variables_mean_what_they_mean_to_registrator(
    description: dict[str, Any], expected: list[tuple[object, ...]]
) -> None:
    """Names, ids, addresses and ports mean the same as for Registrator.

    A variable for one port overrides the one for all.
    """
    assert summary(description) == expected


def test_tags_and_everything_else_are_shown() -> None:
    """Variables without a field of their own become metadata."""
    env = ("SERVICE_TAGS=v1, eu", "SERVICE_VERSION=x", "SERVICE_53_TAGS=dns")
    first, second = (each.registration for each in offers_of(container(env=env, ports=TWO), "h"))
    assert (first.tags, first.metadata) == (("v1", "eu"), {"version": "x"})
    assert second.tags == ("dns", "udp")


def test_a_tag_may_have_a_comma() -> None:
    """A comma in a tag is written after a backslash, as in Registrator."""
    [offer] = offers_of(container(env=(r"SERVICE_TAGS=route-/a\,b\,c,v2",)), "h")
    assert offer.registration.tags == ("route-/a,b,c", "v2")


def test_checks_ask_the_container_and_nothing_else() -> None:
    """The results of these checks count, not the engine's."""
    said = {"HTTP": "//evil:80/x", "INTERVAL": "15s", "TCP": "1", "TTL": ""}
    env = tuple(f"SERVICE_CHECK_{name}={value}" for name, value in said.items())
    [offer] = offers_of(container(env=env, Health={"Status": "unhealthy"}), "h")
    assert (offer.status, offer.registration.metadata) == (None, {})
    assert offer.registration.checks is not None
    plans = read_checks(offer.registration.checks)
    assert [(each.name, each.every) for each in plans] == [("http", 15)]
    assert isinstance(plans[0].check, HttpCheck)
    assert (plans[0].check.path, plans[0].check.address) == ("//evil:80/x", None)


@pytest.mark.parametrize(
    ("given", "expected"),
    [("HTTPS SCRIPT", "https"), ("TTL GRPC", "ttl"), ("TCP GRPC", "tcp"), ("CMD TTL", None)],
)
def test_the_first_of_several_checks_counts(given: str, expected: str | None) -> None:
    """An image may define one check, and the operator who starts it another."""
    env = tuple(f"SERVICE_CHECK_{each}=5s" for each in given.split())
    [offer] = offers_of(container(env=env), "h")
    assert (offer.problem is None) == (expected is not None)
    assert [each["name"] for each in offer.registration.checks or ()] == [expected][
        : bool(expected)
    ]


def test_a_grpc_check_is_one() -> None:
    """All of Registrator's variables for the check apply."""
    said = {
        "GRPC": "true", "GRPC_USE_TLS": "1", "TLS_SKIP_VERIFY": "1", "DEREGISTER_AFTER": "10m",
        "INITIAL_STATUS": "passing",
    }  # fmt: skip
    env = tuple(f"SERVICE_80_CHECK_{name}={value}" for name, value in said.items())
    [offer] = offers_of(container(env=env), "h")
    assert offer.registration.status == "UP"
    assert offer.registration.checks is not None
    [plan] = read_checks(offer.registration.checks)
    assert (type(plan.check), plan.deregister_after) == (GrpcCheck, 600)


@pytest.mark.parametrize("name", ["SERVICE_CHECK_CMD", "SERVICE_CHECK_GRCP"])
def test_a_check_that_cannot_be_made_is_refused_by_name(name: str) -> None:
    """An unknown check is refused by name. Without a check, the instance would be UP for ever."""
    [offer] = offers_of(container(env=(f"{name}=/bin/ok",)), "h")
    assert name in str(offer.problem)


POD = {f"{port}/tcp": [{"HostIp": "", "HostPort": f"1{port}"}] for port in (8080, 6379)}


def beside(owner: str, name: str, *env: str) -> dict[str, Any]:
    """Return a container in the network of another one, as Podman describes it."""
    return container(name, env=env, ports=POD, network=f"container:{owner}-id")


INFRA, PUBLISHER = (container(name, env=(), ports=POD) for name in ("infra", "web"))


@pytest.mark.parametrize(
    ("containers", "ports", "unclaimed"),
    [
        ([INFRA, beside("infra", "web")], {"web-id": {8080, 6379}}, []),
        ([INFRA, beside("infra", "web"), beside("infra", "log")], {}, [6379, 8080]),
        (
            [
                INFRA,
                beside("infra", "web", "SERVICE_8080_TAGS=a"),
                beside("infra", "redis", "SERVICE_6379_NAME=cache"),
            ],
            {"web-id": {8080}, "redis-id": {6379}},
            [],
        ),
        (
            [
                INFRA,
                beside("infra", "redis", "SERVICE_6379_NAME=cache"),
                beside("infra", "web"),
                beside("infra", "log"),
            ],
            {"redis-id": {6379}},
            [8080],
        ),
        # Not a pod: the first container has published the ports.
        (
            [PUBLISHER, beside("web", "redis", "SERVICE_6379_NAME=cache")],
            {"web-id": {8080}, "redis-id": {6379}},
            [],
        ),
    ],
)
def test_a_port_of_a_pod_belongs_to_one_container(
    containers: list[dict[str, Any]], ports: Any, unclaimed: list[int]
) -> None:
    """A pod's port belongs to the container whose variables name it, or to the only one.

    The pod's own container has none.
    """
    found, free = share_ports({each["Id"]: each for each in containers}, ["infra-id"])
    assert {name: set(each) for name, each in found.items() if each} == ports
    assert [each.port for each in free] == unclaimed


@pytest.mark.parametrize(
    ("state", "status", "output"),
    [
        ({}, None, ""),
        ({"Health": {"Status": "", "Log": None}}, None, ""),
        ({"Health": {"Status": "none"}}, None, ""),
        ({"Health": {"Status": "starting", "Log": None}}, "STARTING", ""),
        ({"Health": {"Status": "healthy", "Log": [{"Output": "ok"}]}}, "UP", ""),
        ({"Health": {"Status": "unhealthy", "Log": [{"Output": "404\n"}]}}, "DOWN", ""),
        ({"Paused": True}, "DOWN", "the container is paused"),
    ],
)
def test_the_engines_health_checks_count(state: Any, status: str | None, output: str) -> None:
    """Without such a check, the source reports no status."""
    [offer] = offers_of(container(**state), "h")
    assert (offer.status, offer.output) == (status, output)


@pytest.mark.parametrize("url", ["/run/podman.sock", "unix://run/x", "tcp://h", "ssh://h:1", "x"])
def test_what_is_no_engine_is_refused(url: str) -> None:
    """The error shows a valid address."""
    with pytest.raises(ConfigError, match="such as unix:///run/podman"):
        read_engine(url)
    assert read_engine("tcp://127.0.0.1:2375") == (("127.0.0.1", 2375), EngineOptions())
    assert read_engine("unix:///run/docker.sock?explicit") == (
        "/run/docker.sock",
        EngineOptions(explicit=True),
    )
    assert read_engine("unix://~/docker.sock")[0] == str(Path("~/docker.sock").expanduser())


@pytest.fixture
async def engine(tmp_path: Path, nursery: trio.Nursery) -> Engine:
    """An engine that is not started yet."""
    return Engine(tmp_path / "engine.sock", nursery)


@pytest.mark.sockets
async def test_services_follow_the_containers(engine: Engine, autojump_clock: MockClock) -> None:
    """Containers are registered within a second and deregistered when they end.

    Their status is the engine's health status.
    """
    engine.running["b1"] = container(Health={"Status": "starting"})
    await engine.start()
    async with open_town() as town:
        peer = await town.start(1, containers=f"unix://{engine.path}")
        await until(lambda: peer.knows("orders"), 2)
        [found] = peer.lookup("orders", all=True)
        assert (found.status, found.source, found.address) == ("STARTING", "container", "10.0.0.1")
        await trio.sleep(5)
        engine.running["b1"] = container(Health={"Status": "healthy"})
        engine.tell("health_status: healthy")
        await until(lambda: len(peer.lookup("orders")) == 1, 1)
        engine.running["b2"] = container("b2", ports={"80/tcp": [{"HostIp": "", "HostPort": "1"}]})
        engine.tell("start", "b2")
        await until(lambda: len(peer.lookup("orders")) == 2, 1)
        del engine.running["b1"]
        engine.tell("die")
        await until(lambda: [each.port for each in peer.lookup("orders")] == [1], 1)
        asked = len(engine.api.asked)
        engine.tell("exec_create: true", "b2")
        await trio.sleep(1)
        assert len(engine.api.asked) == asked


@pytest.mark.sockets
async def test_an_engine_may_refuse_old_versions(engine: Engine, autojump_clock: MockClock) -> None:
    """Docker Engine 29 refuses them. It lists its versions at a path without a version."""
    engine.versions = {"ApiVersion": "1.52", "MinAPIVersion": "1.44"}
    engine.running["b1"] = container()
    await engine.start()
    async with open_town() as town:
        peer = await town.start(1, containers=f"unix://{engine.path}")
        await until(lambda: peer.knows("orders"), 2)
    assert {each.split("/")[1] for each in engine.api.asked} == {"version", "v1.44"}


@pytest.mark.sockets
async def test_only_named_services_are_registered_if_asked_for(
    engine: Engine, autojump_clock: MockClock
) -> None:
    """The option is like Registrator's `-explicit`."""
    engine.running |= {"b1": container(env=()), "b2": container("b2")}
    await engine.start()
    async with open_town() as town:
        peer = await town.start(1, containers=f"unix://{engine.path}?explicit")
        await until(lambda: peer.knows("orders"), 2)
        assert not peer.knows("web")


@pytest.mark.sockets
async def test_the_image_may_name_the_ports_of_the_hosts_network(
    engine: Engine, autojump_clock: MockClock
) -> None:
    """Podman 4 lists these ports only for the image, and the image may be gone."""
    engine.images["i1"] = {"Config": {"ExposedPorts": {"9100/tcp": {}}}}
    for name in ("i1", "i2"):
        described = container(name, network="host", exposed=None, env=(), image=f"{name}:1")
        engine.running[name] = described | {"Image": name}
    await engine.start()
    async with open_town() as town:
        peer = await town.start(1, containers=f"unix://{engine.path}")
        await until(lambda: peer.knows("i1"), 2)
        assert [each.port for each in peer.lookup("i1")] == [9100]
        assert not peer.knows("i2")


@pytest.mark.sockets
async def test_health_is_noticed_also_if_no_event_tells(
    engine: Engine, autojump_clock: MockClock
) -> None:
    """Podman 4.3 sends no event for it. A container without a health check causes no requests."""
    engine.running |= {"b1": container(), "b2": container("b2")}
    await engine.start()
    async with open_town() as town:
        peer = await town.start(1, containers=f"unix://{engine.path}")
        await until(lambda: len(ids(peer, "orders")) == 2, 2)
        await trio.sleep(10)
        assert not [each for each in engine.api.asked if "health" in each]
        for said, up in (("starting", 1), ("healthy", 2), ("unhealthy", 1), ("healthy", 2)):
            engine.running["b1"] = container(Health={"Status": said})
            if said == "starting":
                engine.tell("restart")
            await until(lambda up=up: len(peer.lookup("orders")) == up, 6)  # type: ignore[misc]


@pytest.mark.sockets
@pytest.mark.long
async def test_an_engine_that_talks_nonsense_ends_no_peer(
    engine: Engine, autojump_clock: MockClock
) -> None:
    """Another program may listen at the socket.

    When the engine starts, its services are registered.
    """
    sane = engine.api.answer
    for nonsense in (Said({"Id": 7}), Said([7]), Said(None, 500), Told("x", 7, {"Action": 1})):
        engine.api.answer = lambda _, nonsense=nonsense: nonsense  # type: ignore[misc]
        await engine.start()
        async with open_town() as town:
            peer = await town.start(1, containers=f"unix://{engine.path}")
            await until(lambda peer=peer: peer.statistics()["source_container_failing"], 40)  # type: ignore[misc]
            engine.running["b1"], engine.api.answer = container(), sane
            await until(lambda peer=peer: ids(peer, "orders"), 65)  # type: ignore[misc]
        engine.api.stop()


@pytest.mark.sockets
async def test_a_lost_event_is_made_good(engine: Engine, autojump_clock: MockClock) -> None:
    """The peer lists all containers once a minute, even if the engine sends no event."""
    engine.running["b1"] = container()
    await engine.start()
    async with open_town() as town:
        peer = await town.start(1, containers=f"unix://{engine.path}")
        await until(lambda: ids(peer, "orders"), 2)
        await trio.sleep(5)
        del engine.running["b1"]
        await until(lambda: not ids(peer, "orders"), 65)


@pytest.mark.sockets
async def test_services_outlive_their_engine_until_it_is_back(
    engine: Engine, autojump_clock: MockClock
) -> None:
    """Containers run on without the engine.

    When it answers again, instances of ended containers are removed.
    """
    engine.running |= {"b1": container(), "b2": container("b2"), "short": {"Id": "short-id"}}
    await engine.start()
    async with open_town() as town:
        peer = await town.start(1, containers=f"unix://{engine.path}")
        await until(lambda: len(ids(peer, "orders")) == 2, 2)
        assert peer.statistics()["source_container_failing"] == 0
        engine.api.stop()
        await trio.sleep(100)
        assert len(ids(peer, "orders")) == 2
        assert peer.statistics()["source_container_failing"] == 1
        del engine.running["b1"]
        await engine.start()
        await until(lambda: len(ids(peer, "orders")) == 1, 35)
        assert peer.statistics()["source_container_failing"] == 0


@pytest.mark.sockets
async def test_nothing_stale_is_left_after_a_restart_of_the_peer(
    engine: Engine, autojump_clock: MockClock, tmp_path: Path
) -> None:
    """An instance from the disk stays only if its container still runs."""
    engine.running |= {"b1": container(), "b2": container("b2")}
    await engine.start()
    async with open_town() as town:
        settings = {"containers": f"unix://{engine.path}", "data_dir": tmp_path / "data"}
        peer = await town.start(1, **settings)  # type: ignore[arg-type]
        await until(lambda: len(ids(peer, "orders")) == 2, 2)
        await trio.sleep(1)
        peer.abort()
        await peer.left()
        del engine.running["b1"]
        peer = await town.start(1, **settings)  # type: ignore[arg-type]
        await until(lambda: len(ids(peer, "orders")) == 1, 2)


@pytest.mark.sockets
async def test_a_container_that_cannot_be_read_spoils_no_other(
    engine: Engine, autojump_clock: MockClock
) -> None:
    """A later version of the engine may describe some containers in another way."""
    engine.running |= {"b1": container(), "odd": {"Id": "odd-id", "State": None, "Config": 7}}
    await engine.start()
    async with open_town() as town:
        peer = await town.start(1, containers=f"unix://{engine.path}")
        await until(lambda: len(ids(peer, "orders")) == 1, 2)


@pytest.mark.sockets
async def test_a_label_that_no_request_can_have_is_named(
    engine: Engine, autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    """The log shows the right spelling, and the other containers are registered."""
    engine.running["b1"] = container(
        env=("SERVICE_NAME=shop",), labels={"SERVICE_CHECK_HTTPS": "lager/größe"}
    )
    engine.running["b2"] = container("b2")
    await engine.start()
    async with open_town() as town:
        peer = await town.start(1, containers=f"unix://{engine.path}")
        await until(lambda: ids(peer, "orders"), 2)
        assert not peer.knows("shop")
        (found,) = peer.info().failing
        assert (found.name, found.running) == ("container", True)
    assert "write /lager/gr%C3%B6%C3%9Fe" in caplog.text


@pytest.mark.parametrize(
    ("query", "published"),
    [
        ("", {"version": "2"}),
        ("env-metadata=", {"version": "2"}),
        ("env-metadata=region", {"version": "2", "region": "eu"}),
        ("env-metadata=SERVICE_REGION, Team,", {"version": "2", "region": "eu", "team": "a"}),
        ("env-metadata=region&env-metadata=team", {"version": "2", "region": "eu", "team": "a"}),
        ("no-env-metadata", {}),
    ],
)
def test_only_labels_and_listed_variables_become_metadata(query, published):
    _, options = read_engine(f"unix:///run/engine.sock?{query}")
    names = "HMAC=2c26b46b68ffc68f", "80_WORD=hunter2", "VERSION=2", "REGION=eu", "80_TEAM=a"
    described = container(env=[f"SERVICE_{each}" for each in names], labels={"SERVICE_KEY": "s"})
    [offer] = offers_of(described, "h", options=options)
    assert offer.registration.metadata == {**published, "key": "s"}


@pytest.mark.sockets
async def test_what_a_containers_check_prints_stays_in_the_log(engine, autojump_clock, caplog):
    run = {"ExitCode": 22, "Output": "no postgres://shop:hunter2@db\n"}
    engine.running["b1"] = container(Health={"Status": "unhealthy", "Log": [run]})
    await engine.start()
    async with open_town() as town:
        peer = await town.start(1, containers=f"unix://{engine.path}")
        await until(lambda: peer.knows("orders"), 2)
        [instance] = peer.lookup("orders", all=True)
    assert (instance.status, instance.output) == ("DOWN", "its health check exited with 22")
    assert "b1: its health check printed: no postgres://shop:hunter2@db" in caplog.text


@pytest.mark.sockets
async def test_a_paused_or_stopping_container_gets_no_calls(engine, autojump_clock, caplog):
    checks = ("SERVICE_CHECK_TTL=1h", "SERVICE_CHECK_INITIAL_STATUS=passing")
    env = ("SERVICE_NAME=orders", "SERVICE_ROLE_KEY=hunter2", *checks)
    engine.running["b1"] = container(env=env)
    await engine.start()

    async def status_after(action, signal=""):
        actor = {"ID": "b1-id", "Attributes": {"signal": signal}}
        engine.running["b1"] = container(env=env, Paused=action == "pause")
        engine.events.tell({"Action": action, "Actor": actor})
        await trio.sleep(3)
        return peer.lookup("orders", all=True)[0].status

    async with open_town() as town:
        peer = await town.start(1, containers=f"unix://{engine.path}")
        await until(lambda: ids(peer, "orders"), 5)
        assert await status_after("kill", "1") == "UP"
        assert await status_after("pause") == "DOWN"
        assert await status_after("unpause") == "UP"
        assert await status_after("kill", "15") == "DOWN"
        assert await status_after("start") == "UP"
    assert caplog.text.count("SERVICE_ROLE_KEY") == 1
    assert "hunter2" not in caplog.text


@pytest.mark.sockets
@pytest.mark.parametrize(("seconds", "status"), [(None, "UP"), (600, "DOWN"), (-1, "DOWN")])
async def test_a_stop_lasts_as_long_as_the_container_may_take(
    engine, autojump_clock, seconds, status
):
    """A container that runs for longer has ignored a signal from `docker kill`."""
    engine.running["b1"] = container()
    engine.running["b1"]["Config"]["StopTimeout"] = seconds
    await engine.start()
    async with open_town() as town:
        peer = await town.start(1, containers=f"unix://{engine.path}")
        await until(lambda: peer.knows("orders"), 2)
        engine.tell("kill", signal="15")
        await trio.sleep(200)
        assert peer.lookup("orders", all=True)[0].status == status


def test_an_option_takes_no_metadata_from_the_environment():
    _, options = read_engine("unix:///run/engine.sock?explicit&no-env-metadata")
    env = ("SERVICE_NAME=db", "SERVICE_TAGS=a", "SERVICE_TEAM=x")
    [offer] = offers_of(container(env=env, labels={"SERVICE_RACK": "1"}), "h", options=options)
    wanted = offer.registration
    assert (wanted.service, wanted.tags, wanted.metadata) == ("db", ("a",), {"rack": "1"})
    with pytest.raises(ConfigError, match="no option 'explcit'"):
        read_engine("unix:///run/engine.sock?explcit")


@pytest.mark.parametrize("image", ["sha256:" + "0a" * 32, "0a" * 6])
def test_a_container_of_an_image_id_has_its_own_name(image):
    assert summary(container(env=(), image=image)) == [("b1", "h:b1:80", None, 8080)]


def in_networks(name, env=("SERVICE_NAME=api",), **addresses):
    described = container(name, env=env, ports={"80/tcp": None})
    networks = {network: {"IPAddress": address} for network, address in addresses.items()}
    described["NetworkSettings"]["Networks"] = networks
    return described


@pytest.mark.sockets
@pytest.mark.parametrize(
    ("query", "addresses", "left_out"),
    [
        ("", [], ["one", "two"]),
        ("?network", ["172.18.0.2"], ["two"]),
        ("?network=back", ["172.19.0.3"], ["one"]),
    ],
)
async def test_a_named_service_is_registered_or_reported(
    engine, autojump_clock, caplog, query, addresses, left_out
):
    engine.running["one"] = in_networks("one", front="172.18.0.2")
    engine.running["two"] = in_networks("two", front="172.18.0.3", back="172.19.0.3")
    await engine.start()
    async with open_town() as town:
        peer = await town.start(1, containers=f"unix://{engine.path}{query}")
        await until(lambda: not peer.condition().awaited_sources, 2)
        assert [(i.address, i.port) for i in peer.lookup("api")] == [(a, 80) for a in addresses]
        assert peer.statistics()["source_container_left_out"] == len(left_out)
    for name in left_out:
        assert f"api of container {name} is left out: it publishes no port" in caplog.text


@pytest.mark.sockets
async def test_a_loopback_port_is_offered_only_on_its_host(engine, autojump_clock, caplog):
    engine.running["b1"] = container(ports={"80/tcp": [{"HostIp": "127.0.0.1", "HostPort": "81"}]})
    engine.running["b2"] = container("b2")
    await engine.start()
    async with open_town() as town:
        owner = await town.start(1, containers=f"unix://{engine.path}")
        neighbour = await town.start(2, ip="10.0.0.1", bind="0.0.0.0:7941")
        remote = await town.start(3)
        await until(lambda: ids(remote, "orders") and ids(neighbour, "orders"), 5)
        await trio.sleep(2)
        for peer, ports in ((owner, [81, 8080]), (neighbour, [81, 8080]), (remote, [8080])):
            assert [instance.port for instance in peer.lookup("orders", all=True)] == ports
    assert caplog.text.count("only lookups on this host return it") == 1


@pytest.mark.sockets
@pytest.mark.parametrize(
    ("query", "address"), [("", "10.0.0.1"), ("?address=10.9.9.9", "10.9.9.9")]
)
async def test_a_peer_in_a_bridge_network_needs_the_address_of_its_host(
    engine, autojump_clock, caplog, query, address
):
    engine.running |= {"b1": container(), "peer": in_networks("peer", (), bridge="10.0.0.1")}
    await engine.start()
    async with open_town() as town:
        peer = await town.start(1, containers=f"unix://{engine.path}{query}")
        await until(lambda: ids(peer, "orders"), 2)
        assert peer.lookup("orders")[0].address == address
    assert ("add the option address=HOST" in caplog.text) == (not query)


@pytest.mark.sockets
async def test_only_a_fresh_list_restores_a_deregistered_instance(engine, autojump_clock):
    engine.running |= {"b1": container(), "b2": container("b2")}
    await engine.start()
    async with open_town() as town:
        peer = await town.start(1, containers=f"unix://{engine.path}")
        peer.register("other", port=1)
        await until(lambda: len(ids(peer, "orders")) == 2, 2)
        await trio.sleep(2)
        peer.deregister("orders", ids(peer, "orders")[0])
        await until(lambda: len(ids(peer, "orders")) == 2, 10)
        engine.api.stop()
        await until(lambda: peer.lookup("orders").degraded, 2)
        assert [reason.code for reason in peer.info().reasons] == ["source-stale"]
        assert peer.statistics()["services_stale"] == 1
        assert not peer.lookup("other").degraded
        assert not peer.condition().awaited_sources
        peer.deregister("orders", ids(peer, "orders")[0])
        await trio.sleep(30)
        assert len(ids(peer, "orders")) == 1


@pytest.mark.sockets
@pytest.mark.parametrize(
    ("is_stopped", "attributes", "is_lost"),
    [
        (False, {"exitCode": "1"}, True),
        (False, {"exitCode": "137"}, True),
        (False, {"containerExitCode": "1"}, True),
        (False, {"containerExitCode": "137"}, False),
        (False, {"exitCode": "0"}, False),
        (True, {"exitCode": "1"}, False),
    ],
)
async def test_only_a_crash_is_a_loss(engine, autojump_clock, is_stopped, attributes, is_lost):
    engine.running["b1"] = container()
    await engine.start()
    async with open_town() as town:
        peer = await town.start(1, containers=f"unix://{engine.path}")
        await until(lambda: peer.knows("orders"), 2)
        if is_stopped:
            engine.tell("kill", signal="15")
        del engine.running["b1"]
        engine.tell("die", **attributes)
        await until(lambda: not peer.knows("orders"), 2)
        assert [loss.why for loss in peer.info().lost_services] == ["failed"] * is_lost


@pytest.mark.sockets
@pytest.mark.parametrize("missed_by", ["the stream", "the list", "a killed peer"])
@pytest.mark.parametrize(
    ("state", "is_lost"),
    [
        ({"ExitCode": 1}, True),
        ({"ExitCode": 137, "OOMKilled": True}, True),
        ({"ExitCode": 137}, False),
        ({"ExitCode": 143}, False),
    ],
)
async def test_a_crash_without_an_event_is_a_loss(
    engine, autojump_clock, tmp_path, missed_by, state, is_lost
):
    engine.running["b1"] = container()
    await engine.start()
    async with open_town() as town:
        settings = {"containers": f"unix://{engine.path}", "data_dir": tmp_path / "data"}
        peer = await town.start(1, **settings)
        await until(lambda: peer.knows("orders"), 2)
        await trio.sleep(2)
        engine.exit("b1", **state)
        if missed_by == "the stream":
            engine.api.stop()
            await engine.start()
        elif missed_by == "the list":  # it exits between the list and the request for its details
            engine.running["b1"] = engine.exited["b1"]
            engine.tell("update")
        else:
            peer.abort()
            await peer.left()
            peer = await town.start(1, **settings)
        await until(lambda: not peer.knows("orders"), 30)
        assert [loss.why for loss in peer.info().lost_services] == ["failed"] * is_lost


DOCKER, PODMAN_4, PODMAN_5 = ("Engine", "20.10"), ("Podman Engine", "4.3"), ("Podman Engine", "5.8")
SIGTERM, SIGHUP = ("kill", {"signal": "15"}), ("kill", {"signal": "1"})
REMOVED = None


@pytest.mark.sockets
@pytest.mark.parametrize("is_missed", [False, True])
@pytest.mark.parametrize(
    ("product", "events", "code", "state", "is_lost"),
    [
        (DOCKER, [SIGTERM], 3, {}, False),
        (DOCKER, [SIGHUP], 3, REMOVED, True),
        (DOCKER, [SIGTERM, ("start", {}), ("restart", {})], 137, {}, True),
        (PODMAN_4, [("stop", {})], 3, REMOVED, False),
        (PODMAN_4, [("restart", {})], 3, {}, False),
        (PODMAN_4, [], 137, {}, False),  # it may be a stop that has timed out
        (PODMAN_4, [], 137, {"OOMKilled": True}, True),
        (PODMAN_5, [], 3, {"StoppedByUser": True}, False),
        (PODMAN_5, [], 137, {}, True),
    ],
)
async def test_a_loss_follows_from_what_each_engine_reveals(
    engine, autojump_clock, product, events, code, state, is_lost, is_missed
):
    engine.pose_as(*product)
    engine.running["b1"] = container()
    await engine.start()
    async with open_town() as town:
        peer = await town.start(1, containers=f"unix://{engine.path}")
        await until(lambda: peer.knows("orders"), 2)
        await trio.sleep(2)
        codes = {"exitCode": str(code)} | ({} if product == DOCKER else {"containerExitCode": code})
        for action, attributes in [*events, ("die", codes)]:
            if action == "die":
                engine.exit("b1", ExitCode=code, **state or {})
                if state is REMOVED:
                    engine.exited.clear()
            (engine.record if is_missed else engine.tell)(action, **attributes)
            await trio.sleep(0.5)
        await until(lambda: not peer.knows("orders"), 65)
        assert [loss.why for loss in peer.info().lost_services] == ["failed"] * is_lost


@pytest.mark.sockets
async def test_of_two_containers_with_one_id_the_second_is_reported(engine, autojump_clock, caplog):
    for name, port in (("b1", "8081"), ("b2", "8082")):
        ports = {"80/tcp": [{"HostIp": "", "HostPort": port}]}
        engine.running[name] = container(name, labels={"SERVICE_ID": "one"}, ports=ports)
    await engine.start()
    async with open_town() as town:
        peer = await town.start(1, containers=f"unix://{engine.path}")
        await trio.sleep(5)
        first = peer.lookup("orders")
        await trio.sleep(70)
        assert (peer.lookup("orders").index, [row.port for row in first]) == (first.index, [8081])
        assert "orders of container b2 is left out: container b1 has the same id" in caplog.text
        del engine.running["b1"]
        engine.tell("die", exitCode="1")
        await until(lambda: [row.port for row in peer.lookup("orders")] == [8082], 2)
