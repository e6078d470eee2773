"""Services from Consul's files at Consul's port, on one host and on several."""

import json
from dataclasses import replace
from random import Random

import pytest
import trio
from samples.consul_definitions import agent_view, as_request, differences, generate_definitions
from vendors.consul import open_client
from virtual.whole_peers import open_town, until

from gossamer.peers.fronts.consul.codec import read_fields
from gossamer.peers.fronts.consul.server import read_host_service
from gossamer.peers.model import Registration

NX = {"id": "nx", "name": "exp", "port": 9100}
PER_HOST = [
    (NX, "nx"),
    (NX | {"address": "127.0.0.1"}, "nx"),
    ({"name": "exp", "address": "localhost", "port": 53}, "exp-localhost-53"),
    ({"name": "exp", "address": "[::1]"}, "exp-::1-0"),
]


@pytest.fixture
def files(tmp_path):
    (tmp_path / "services").mkdir()
    return tmp_path / "services"


def define(files, *services, name="a.json"):
    (files / name).write_text(json.dumps({"services": services}))


def listed(peer):
    instances = peer.lookup("exp", all=True, portless=True)
    return sorted((instance.owner, instance.id, instance.status) for instance in instances)


async def view_of(client):
    await trio.sleep(3)
    return agent_view(await client.read("agent/services"), await client.read("agent/checks"))


@pytest.mark.long
@pytest.mark.parametrize("seed", range(2))
async def test_a_definition_means_the_same_in_a_file_and_in_a_request(
    autojump_clock, town, files, seed
):
    definitions = generate_definitions(seed, 40, closed_port=9)
    define(files, *definitions)
    peers = await town.start(1, services_dir=files), await town.start(2, join=())
    async with open_client(peers[0]) as by_file, open_client(peers[1]) as by_request:
        for definition in definitions:
            await by_request.register(**as_request(definition))
        expected = await view_of(by_request)
        assert differences(await view_of(by_file), expected) == []
        for client in (by_file, by_request):
            for (kind, name), fields in expected.items():
                if kind == "service":
                    await client.done(f"agent/service/maintenance/{name}?enable=true&reason=r")
                elif kind == "check" and fields["Type"] == "ttl":
                    await client.done(f"agent/check/warn/{name}")
        assert differences(await view_of(by_file), await view_of(by_request)) == []


async def test_native_ids_stay_and_work_at_the_port(autojump_clock, town, files):
    define(files, {"name": "job", "port": 82, "check": {"ttl": "1h"}})
    peer, native = await town.start(1, services_dir=files), "job-10.0.0.1-82"
    assert [check.name for check in peer.find("job", native).checks] == ["check"]
    async with open_client(peer) as client:
        await client.done(f"agent/check/pass/{native}:check")
        await until(lambda: peer.lookup("job"), 1)
        assert await client.passing("job") == ["job"]
        assert (await client.read(f"agent/service/{native}"))["Address"] == "10.0.0.1"
        await client.done(f"agent/service/maintenance/{native}?enable=true")
        assert await client.passing("job") == []
        await client.done("catalog/deregister", {"Node": "p1", "ServiceID": native})
        assert not peer.lookup("job", all=True)


async def test_a_first_status_counts_beside_a_check_without_one_and_only_once(
    autojump_clock, town, files
):
    service = NX | {"checks": [{"ttl": "1h", "status": "passing"}, {"ttl": "1h"}]}
    define(files, service)
    peer = await town.start(1, services_dir=files)
    async with open_client(peer) as client:
        await client.done("agent/check/pass/service:nx:2")
        await until(lambda: peer.lookup("exp"), 1)
        await client.done("agent/check/fail/service:nx:1")
        define(files, service | {"tags": ["new"]})
        await trio.sleep(5)
        assert listed(peer) == [("p1", "nx", "DOWN")]


async def test_of_two_definitions_with_one_id_the_last_has_it_and_both_stay(
    autojump_clock, town, files
):
    define(files, {"name": "web", "port": 80})
    define(files, {"name": "web", "port": 81}, name="b.json")
    async with open_client(await town.start(1, services_dir=files)) as client:
        services = await client.read("agent/services")
    assert {name: services[name]["Port"] for name in services} == {"web-10.0.0.1-80": 80, "web": 81}


@pytest.mark.long
@pytest.mark.parametrize(("service", "native"), PER_HOST)
async def test_new_hosts_take_neither_the_id_nor_the_drain(
    autojump_clock, town, files, service, native
):
    define(files, service | {"check": {"ttl": "1h", "status": "passing"}})
    first = await town.start(1, services_dir=files)
    first.set_status("exp", native, "OUT_OF_SERVICE")
    _, third = [await town.start(number, services_dir=files) for number in (2, 3)]
    async with open_client(third) as client:
        await client.done(f"agent/check/fail/{native}:check")
        await trio.sleep(5)
        assert listed(first) == [
            ("p1", native, "OUT_OF_SERVICE"),
            ("p2", f"{native}@p2", "UP"),
            ("p3", f"{native}@p3", "DOWN"),
        ]
        await client.done(f"agent/service/maintenance/{native}?enable=true")
        assert listed(third)[2] == ("p3", f"{native}@p3", "OUT_OF_SERVICE")


@pytest.mark.long
@pytest.mark.parametrize(
    "seed", [0, 2, *(pytest.param(seed, marks=pytest.mark.outside_ci) for seed in (1, 3, 4, 5))]
)
async def test_each_host_keeps_its_id_and_maintenance_through_restarts(
    autojump_clock, files, tmp_path, seed
):
    """The hosts get the file at the same moment, so all begin with one id."""
    rng, (service, native) = Random(seed), PER_HOST[seed % len(PER_HOST)]
    async with open_town(seed) as town:

        async def start(number, **settings):
            data = tmp_path / str(number)
            return await town.start(number, services_dir=files, data_dir=data, **settings)

        peers = {number: await start(number) for number in (1, 2, 3)}
        await trio.sleep(3)
        define(files, service)
        await trio.sleep(10)
        expected = listed(peers[1])
        assert [owner for owner, _, _ in expected] == ["p1", "p2", "p3"]
        assert native in [name for _, name, _ in expected]
        for step in range(4):
            number, enable = rng.choice(list(peers)), rng.choice(["true", "false"])
            async with open_client(peers[number]) as client:
                name = service.get("id", "exp")
                await client.done(f"agent/service/maintenance/{name}?enable={enable}")
            status = "OUT_OF_SERVICE" if enable == "true" else "UP"
            expected[number - 1] = (*expected[number - 1][:2], status)
            number = rng.choice(list(peers))
            await peers[number].leave()
            define(files, service | {"tags": ["x"] * (step % 2)})
            await trio.sleep(rng.choice([0, 5]))
            peers[number] = await start(number, join=[f"10.0.0.{number % 3 + 1}"])
            await trio.sleep(10)
            assert [listed(peer) for peer in peers.values()] == [expected] * 3


async def test_a_hidden_instance_moves_with_its_drain_and_its_ttl_status(
    autojump_clock, town, files
):
    define(files, NX | {"check": {"ttl": "1h"}})
    first, second = await town.start(1, services_dir=files), await town.start(2)
    first.report_check("exp", "nx", "check", "passing")
    first.set_status("exp", "nx", "OUT_OF_SERVICE", reason="disk", expires=600)
    await trio.sleep(3)
    second.register_or_replace(Registration(service="exp", id="nx", port=9100, source="file"))
    await trio.sleep(15)
    moved = second.find("exp", "nx@p1")
    assert (moved.own_status, moved.override.reason) == ("UP", "disk")
    assert moved.override.expires_at is not None
    assert [instance.id for instance in first.own("file")] == ["nx@p1"]
    assert second.find("exp", "nx").owner == "p2"


async def test_an_edit_at_another_peer_is_no_other_host(autojump_clock, town, files):
    define(files, NX | {"address": "localhost"})
    first, second = await town.start(1, services_dir=files), await town.start(2)
    await trio.sleep(3)
    second.register_or_replace(second.find("exp", "nx").change(weight=5))
    await trio.sleep(15)
    assert [name for _, name, _ in listed(first)] == ["nx"]


async def test_one_address_is_one_instance_that_each_agent_knows(autojump_clock, town, files):
    define(files, NX | {"address": "192.0.2.7", "check": {"ttl": "1h"}})
    peers = [await town.start(number, services_dir=files) for number in (1, 2)]
    for peer in peers:
        await trio.sleep(3)
        async with open_client(peer) as client:
            assert list(await client.read("agent/services")) == ["nx"]
            await client.done("agent/check/pass/service:nx")
            await client.done("agent/service/maintenance/nx?enable=true")
        assert [row[1:] for row in listed(peer)] == [("nx", "OUT_OF_SERVICE")]


async def test_an_id_in_our_own_format_belongs_to_the_mesh(autojump_clock, town, files):
    (files / "a.toml").write_text('[[service]]\nname = "exp"\nid = "nx"\nport = 9100\n')
    peers = [await town.start(number, services_dir=files) for number in (1, 2)]
    await trio.sleep(15)
    assert [name for _, name, _ in listed(peers[0])] == ["nx"]


async def test_a_peer_that_cannot_join_registers_its_services(autojump_clock, town, files):
    define(files, NX)
    peer = await town.start(2, services_dir=files)
    assert [instance.id for instance in peer.own("file")] == ["nx"]


@pytest.mark.parametrize("is_file_first", [True, False])
async def test_a_moved_id_overwrites_no_request(autojump_clock, town, files, is_file_first):
    first, second = await town.start(1), await town.start(2, services_dir=files)
    first.register_or_replace(Registration(service="exp", id="nx", port=9100, source="file"))
    define(files, NX)
    await trio.sleep(5 if is_file_first else 0)
    async with open_client(second) as client:
        await client.register(**NX, tags=["primary"])
        await trio.sleep(15)
    tags = [instance.tags for instance in first.lookup("exp") if instance.owner == "p2"]
    assert sorted(tags) == [(), ("primary",)]


async def test_the_service_of_a_dead_peer_is_critical(autojump_clock, town, files, client):
    define(files, NX)
    second = await town.start(2, services_dir=files)
    await trio.sleep(3)
    second.abort()
    await trio.sleep(60)
    client = client.another()  # the idle connection has been closed
    (entry,) = await client.read("health/service/exp")
    assert (entry["Checks"][0]["Status"], await client.passing("exp")) == ("critical", [])


def copy_from_consul(peer, node, id, address, *, in_maintenance):
    service = {"Service": "exp", "ID": "nx", "Port": 9100, "Address": address}
    entry = {"Node": node, "Address": f"10.0.0.{node[1:]}", "Service": service}
    copy = replace(read_host_service(read_fields(entry, "")), id=id, source="import", ttl=120)
    peer.register_or_replace(copy)
    if in_maintenance:
        peer.set_status("exp", id, "OUT_OF_SERVICE")


@pytest.mark.parametrize(
    ("source", "address", "copies", "status"),
    [
        ("file", "", {"p1": "!nx@10.0.0.1", "p2": "nx@10.0.0.2"}, "OUT_OF_SERVICE"),
        ("http", "", {"p1": "!nx@10.0.0.1", "p2": "nx@10.0.0.2"}, "OUT_OF_SERVICE"),
        ("file", "localhost", {"p2": "nx@localhost", "p1": "!nx@localhost@p1"}, "OUT_OF_SERVICE"),
        ("file", "localhost", {"p2": "!nx@localhost", "p1": "nx@localhost@p1"}, "UP"),
        ("file", "192.0.2.7", {"n7": "!nx@192.0.2.7"}, "OUT_OF_SERVICE"),
        ("file", "192.0.2.7", {"p1": "!nx@192.0.2.7", "p2": "nx@192.0.2.7@p2"}, "UP"),
    ],
)
async def test_a_service_begins_with_the_maintenance_of_its_copy(
    autojump_clock, town, files, source, address, copies, status
):
    """`!` marks the copies that are in maintenance."""
    peer = await town.start(1, services_dir=files)
    for node, name in copies.items():
        copy_from_consul(peer, node, name.lstrip("!"), address, in_maintenance="!" in name)
    async with open_client(peer) as client:
        if source == "file":
            define(files, NX | {"address": address})
        else:
            await client.register(**NX, address=address)
    await until(lambda: list(peer.own(source)), 5)
    assert [instance.status for instance in peer.own(source)] == [status]


@pytest.mark.parametrize("address", ["", "localhost"])
async def test_hosts_that_move_together_do_not_share_a_maintenance(
    autojump_clock, town, files, address
):
    peers = [await town.start(number, services_dir=files) for number in (1, 2, 3)]
    for number in (1, 2, 3):
        copy_id = f"nx@localhost@p{number}" if address else f"nx@10.0.0.{number}"
        copy_from_consul(peers[0], f"p{number}", copy_id, address, in_maintenance=number == 2)
    await trio.sleep(3)
    define(files, NX | {"address": address})
    await trio.sleep(10)
    statuses = [instance.status for peer in peers for instance in peer.own("file")]
    assert statuses == ["UP", "OUT_OF_SERVICE", "UP"]


@pytest.mark.parametrize(("number", "id"), [(2, "nx"), (3, "nx@p3")])
async def test_a_drain_outlasts_a_crash_without_a_disk(autojump_clock, town, files, number, id):
    define(files, NX)
    seed, peers = await town.start(1), {}
    for host in (2, 3):
        peers[host] = await town.start(host, services_dir=files)
        await trio.sleep(3)
    seed.set_status("exp", id, "OUT_OF_SERVICE")
    await trio.sleep(3)
    before = listed(seed)
    peers[number].abort()
    await trio.sleep(1)
    await town.start(number, services_dir=files)
    await trio.sleep(15)
    assert listed(seed) == before


@pytest.mark.long
@pytest.mark.parametrize(
    ("history", "has_disk"),
    [
        ("drain 2, stop 2, start 3, start 2", True),
        ("start 3, drain 2, stop 2, stop 3, start 3, start 2", False),
        ("start 3, drain 3, stop 2, stop 3, start 3, start 2", False),
        ("drain 2, start-apart 3", True),
        ("start 3, drain 3, stop 3, start-apart 3", False),
        ("start 3, drain 3, stop 2, stop 3, start-apart 3, start 2", False),
    ],
)
async def test_neither_an_id_nor_a_drain_passes_to_another_host(
    autojump_clock, town, files, tmp_path, history, has_disk
):
    define(files, NX)
    seed, peers = await town.start(1), {}
    ids, statuses = {"2": "nx", "3": "nx@p3"}, {"2": "UP", "3": "UP"}
    for action, host in map(str.split, f"start 2, {history}".split(",")):
        if action == "drain":
            statuses[host] = "OUT_OF_SERVICE"
            seed.set_status("exp", ids[host], statuses[host])
        elif action == "stop":
            await peers[host].leave()
        else:
            if action == "start-apart":
                town.network.cut(["10.0.0.1", "10.0.0.2"], ["10.0.0.3"])
            data_dir = tmp_path / host if has_disk else None
            peers[host] = await town.start(int(host), services_dir=files, data_dir=data_dir)
            town.network.heal()
            await peers[host].joined()
        await trio.sleep(5)
    assert listed(seed) == [(f"p{host}", ids[host], statuses[host]) for host in ids]


async def test_a_host_that_replaces_another_gets_its_id(autojump_clock, town, files):
    define(files, NX)
    seed, former = await town.start(1), await town.start(2, services_dir=files)
    await former.leave()
    await town.start(3, services_dir=files)
    await trio.sleep(3)
    assert listed(seed) == [("p3", "nx", "UP")]


async def test_a_drain_outlasts_an_upgrade_without_a_disk(autojump_clock, town, files):
    """The registrations are those of 0.16.0, whose hidden hosts do not move."""
    peers = await town.start_many(2)
    for peer in peers:
        peer.register_or_replace(Registration(service="exp", id="nx", port=9100, source="file"))
    peers[1].set_status("exp", "nx", "OUT_OF_SERVICE")
    await trio.sleep(3)
    await peers[1].leave()
    define(files, NX)
    upgraded = await town.start(2, services_dir=files)
    assert [instance.status for instance in upgraded.own("file")] == ["OUT_OF_SERVICE"]


async def test_a_definition_that_is_added_again_gets_the_free_id(autojump_clock, town, files):
    define(files, NX)
    first, second = [await town.start(number, services_dir=files) for number in (1, 2)]
    await first.leave()
    for services in ([], [NX]):
        define(files, *services)
        await trio.sleep(5)
    assert listed(second) == [("p2", "nx", "UP")]


@pytest.mark.parametrize(("order", "pause"), [("123", 5), ("321", 5), ("123", 0)])
async def test_one_instance_stays_one_when_each_host_gets_its_new_port(
    autojump_clock, town, tmp_path, order, pause
):
    shared = NX | {"address": "192.0.2.7"}
    for host in "123":
        (tmp_path / host).mkdir()
        define(tmp_path / host, shared)
        peer = await town.start(int(host), services_dir=tmp_path / host)
    peer.set_status("exp", "nx", "OUT_OF_SERVICE")
    for host in order:
        await trio.sleep(pause)
        define(tmp_path / host, shared | {"port": 80})
    await trio.sleep(10)
    assert [row[1:] for row in listed(peer)] == [("nx", "OUT_OF_SERVICE")]
    assert peer.find("exp", "nx").port == 80


async def test_a_files_consul_id_does_not_hide_a_native_id(autojump_clock, town, files):
    define(files, {"name": "exp", "port": 80})
    peer = await town.start(1, services_dir=files)
    peer.register("exp", id="exp", port=81)
    async with open_client(peer) as client:
        await client.done("agent/service/maintenance/exp?enable=true")
    assert [instance.port for instance in peer.lookup("exp")] == [80]
