"""A directory counts as a whole, and no service runs without a check that a file gives it."""

import json

import pytest
import trio
from vendors.consul import open_client
from virtual.whole_peers import open_town, until

from gossamer.peers import PeerConfig
from gossamer.peers.runtime.peer.validation import service_errors

pytestmark = pytest.mark.long

WEB = {"id": "web-1", "name": "web", "port": 80}
TOML = '[[service]]\nname = "web"\nid = "web-1"\nport = 80\n'
HCL = 'check {\n  name = "port"\n  service_id = "web-1"\n  tcp = "10.0.0.1:9"\n}\n'
PASSING = {"name": "beat", "ttl": "1h", "status": "passing"}
CLOSED = {"name": "port", "tcp": "10.0.0.1:9", "interval": "1s"}
UNUSABLE = {
    "unknown": {"name": "unit", "os_service": "web", "interval": "1s"},
    "invalid": {"name": "port", "tcp": "10.0.0.1:9", "interval": "soon"},
    "script": {"name": "run", "args": ["true"], "interval": "1s"},
}


@pytest.fixture
def files(tmp_path):
    (tmp_path / "services").mkdir()
    return tmp_path / "services"


def write(files, name, content):
    (files / name).write_text(content if isinstance(content, str) else json.dumps(content))


def for_web(*checks):
    return {"checks": [check | {"service_id": "web-1"} for check in checks]}


def shown(peer):
    """Return the status and the checks of each instance of `web`."""
    instances = peer.lookup("web", all=True)
    return [(each.status, [check.name for check in each.checks]) for each in instances]


async def never_up(peer, seconds):
    with trio.move_on_after(seconds):
        index = -1
        while True:
            index = await peer.changed("web", index)
            assert not peer.lookup("web")


async def problems(files):
    return [str(error) for error in await service_errors(PeerConfig(services_dir=files))]


@pytest.mark.parametrize("name", ["a.json", "z.json"])
@pytest.mark.parametrize("service", [("m.json", {"service": WEB}), ("m.toml", TOML)], ids=str)
async def test_a_check_applies_whichever_file_it_is_in(autojump_clock, files, name, service):
    write(files, *service)
    write(files, name, for_web(CLOSED))
    assert await problems(files) == []
    async with open_town() as town:
        peer = await town.start(1, services_dir=files)
        await never_up(peer, 5)
        assert [checks for _, checks in shown(peer)] == [["port"]]
        assert peer.statistics()["source_file_failing"] == 0


async def test_a_check_follows_its_file(autojump_clock, files):
    write(files, "web.json", {"service": WEB})
    async with (
        open_town() as town,
        open_client(peer := await town.start(1, services_dir=files)) as client,
    ):
        write(files, "check.json", for_web(CLOSED))
        await until(lambda: shown(peer) and not peer.lookup("web"), 5)
        write(files, "check.json", for_web(PASSING | {"id": "b"}))
        await until(lambda: shown(peer) == [("UP", ["beat"])], 5)
        await client.done("agent/check/fail/b")
        await until(lambda: shown(peer) == [("DOWN", ["beat"])], 1)
        write(files, "web.json", {"service": WEB | {"tags": ["v2"]}})
        await never_up(peer, 5)
        (files / "check.json").unlink()
        await until(lambda: shown(peer) == [("UP", [])], 5)


async def test_a_check_waits_for_its_service(autojump_clock, files):
    write(files, "check.json", for_web(CLOSED) | {"service": {"name": "db", "port": 1}})
    (problem,) = await problems(files)
    assert "check.json has a check for the service 'web-1', which no valid file" in problem
    async with open_town() as town:
        peer = await town.start(1, services_dir=files)
        assert peer.lookup("db")
        assert peer.statistics()["source_file_failing"] == 1
        write(files, "web.json", {"service": WEB})
        await never_up(peer, 5)
        assert [checks for _, checks in shown(peer)] == [["port"]]
        assert peer.statistics()["source_file_failing"] == 0
        (files / "web.json").unlink()
        await until(lambda: not shown(peer), 5)


@pytest.mark.parametrize("start", [0.1, 0.5, 0.9])
async def test_files_that_are_written_within_a_second_count_together(autojump_clock, files, start):
    async with open_town() as town:
        peer = await town.start(1, services_dir=files)
        await trio.sleep(start)
        write(files, "web.json", {"service": WEB})
        await trio.sleep(0.9)
        write(files, "check.json", for_web(CLOSED))
        await never_up(peer, 5)
        assert shown(peer)


async def test_a_check_names_the_namespace_of_its_service(autojump_clock, files):
    write(files, "a.json", {"services": [WEB, WEB | {"namespace": "staging"}]})
    write(files, "b.json", for_web(CLOSED | {"namespace": "staging"}))
    async with open_town() as town:
        peer = await town.start(1, services_dir=files)
        assert shown(peer) == [("UP", [])]
        assert len(peer.lookup("staging/web", all=True)[0].checks) == 1


async def test_hcl_that_is_converted_or_commented_out_changes_nothing(autojump_clock, files):
    write(files, "web.json", {"service": WEB})
    write(files, "check.hcl", HCL)
    write(files, "check.json", for_web(PASSING))
    commented = "".join(f"{mark} {line}\n" for mark in ("#", "//") for line in HCL.splitlines())
    write(files, "other.hcl", f'{commented}/* {HCL} */ destination_service_id = "web-1"')
    (files / "unreadable.hcl").mkdir()
    assert await problems(files) == []
    async with open_town() as town:
        peer = await town.start(1, services_dir=files)
        assert shown(peer) == [("UP", ["beat"])]
        assert peer.statistics()["source_file_failing"] == 0


ROUTES = {
    **{f"{kind}, other file": ("check.json", for_web(each)) for kind, each in UNUSABLE.items()},
    **{
        f"{kind}, own file": ("web.json", {"service": WEB | {"check": each}})
        for kind, each in UNUSABLE.items()
    },
    "beside the service": ("web.json", {"service": WEB} | for_web(UNUSABLE["unknown"])),
    "beside a mistake": ("check.json", for_web(CLOSED) | {"service": {"port": "x"}}),
    "no JSON": ("check.json", json.dumps(for_web(CLOSED))[:-1] + ",}"),
    "HCL": ("check.hcl", HCL),
    "too many": ("check.json", for_web(*(CLOSED | {"name": f"c{n}"} for n in range(99)))),
    "TOML": ("web.toml", TOML + 'checks = [{tcp = true, interval = "soon"}]\n'),
    "TOML, default id": ("web.toml", TOML.replace('id = "web-1"\n', "") + "checks = [{x = 1}]\n"),
}


@pytest.mark.parametrize("moment", ["start", "run", "downtime"])
@pytest.mark.parametrize(("name", "content"), ROUTES.values(), ids=ROUTES)
async def test_a_service_is_not_up_without_a_check_that_cannot_be_used(
    autojump_clock, tmp_path, files, name, content, moment
):
    valid = ("web.json", {"service": WEB})
    if name == "web.toml":
        valid = name, content.partition("checks")[0]
    write(files, *valid)
    write(files, "db.json", {"service": {"name": "db", "port": 1}})
    settings = {"services_dir": files, "data_dir": tmp_path / "disk", "restart_grace": 60}
    async with open_town() as town:
        if moment != "start":
            peer = await town.start(1, **settings)
            assert shown(peer) == [("UP", [])]
        if moment == "downtime":
            peer.request_leave()
            await peer.left()
        write(files, name, content)
        if moment == "run":
            await trio.sleep(3)
        else:
            peer = await town.start(1, **settings)
        await never_up(peer, 15)
        assert peer.lookup("db")
        assert len(await problems(files)) == 1
        (files / name).unlink()
        write(files, *valid)
        await until(lambda: shown(peer) == [("UP", [])], 5)


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("own", [[], [PASSING]], ids=["unchecked", "checked"])
@pytest.mark.parametrize("kind", ["invalid", "script"])
async def test_a_service_stays_listed_and_drained_through_a_mistake_in_a_new_check(
    autojump_clock, tmp_path, files, kind, own, restarts
):
    write(files, "web.json", {"service": WEB | {"checks": own}})
    settings = {"services_dir": files, "data_dir": tmp_path / "disk", "restart_grace": 60}
    async with open_town() as town:
        peer = await town.start(1, **settings)
        before = shown(peer)
        write(files, "check.json", for_web(UNUSABLE[kind]))
        await trio.sleep(25)
        assert shown(peer) == [("DOWN", ["unusable"])]
        async with open_client(peer) as client:
            (entry,) = await client.read("health/service/web")
        assert entry["Checks"][-1]["Status"] == "critical"
        assert "that peer's log says why" in entry["Checks"][-1]["Output"]
        (files / "check.json").unlink()
        await until(lambda: shown(peer) == before, 5)

        peer.set_status("web", "web-1", "OUT_OF_SERVICE")
        write(files, "check.json", for_web(UNUSABLE[kind]))
        await trio.sleep(5)
        if restarts:
            peer.request_leave()
            await peer.left()
            peer = await town.start(1, **settings)
        (files / "check.json").unlink()
        await never_up(peer, 15)
        peer.clear_status("web", "web-1")
        await until(lambda: shown(peer) == before, 5)


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("damaged", ["", "{", for_web(PASSING | {"ttl": "soon"})], ids=str)
async def test_a_mistake_in_a_running_check_changes_nothing(
    autojump_clock, tmp_path, files, damaged, restarts
):
    write(files, "web.json", {"service": WEB})
    write(files, "check.json", for_web(PASSING))
    settings = {"services_dir": files, "data_dir": tmp_path / "disk", "restart_grace": 60}
    async with open_town() as town:
        peer = await town.start(1, **settings)
        write(files, "check.json", damaged)
        if restarts:
            peer.request_leave()
            await peer.left()
            peer = await town.start(1, **settings)
        await trio.sleep(15)
        assert shown(peer) == [("UP", ["beat"])]
        assert peer.statistics()["source_file_failing"] == 1
