"""`/v1/overview`: what needs attention, and answers that have only what has changed."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from random import Random
from typing import Any

import pytest
import trio
from virtual.http_wire import HttpLab, open_peer_lab
from virtual.web_servers import Server, open_server_town
from virtual.whole_peers import Town, alive, open_town, status, until
from virtual.whole_regions import open_regions

from gossamer.peers.fronts.native import _overview
from gossamer.peers.fronts.native._attention import Past, find_problems
from gossamer.testing import memory_mesh

pytestmark = pytest.mark.trio


@asynccontextmanager
async def mesh(count: int) -> AsyncIterator[tuple[Town, list[Any], HttpLab]]:
    """Open a town with so many peers, and serve the first."""
    async with open_town() as town:
        peers = await town.start_many(count)
        async with open_peer_lab(peers[0]) as lab:
            yield town, peers, lab


async def ask(lab: HttpLab, since: str = "") -> Any:
    """Return the overview."""
    return (await lab.connect().get(f"/v1/overview?since={since}")).json


async def problems(lab: HttpLab) -> list[tuple[str, str]]:
    """Return the level and the title of each problem, after changes have spread."""
    await trio.sleep(2)
    return [(each["level"], each["title"]) for each in (await ask(lab))["problems"]]


async def cut_off(lab: HttpLab) -> set[str]:
    """Return the members on the other side of a partition."""
    return {each["name"] for each in (await ask(lab))["members"]["changed"] if each["cut_off"]}


async def test_services_with_nothing_up_come_first(autojump_clock) -> None:
    """Then those that lack an instance; a drain comes last, and is no alarm."""
    async with mesh(1) as (_, (peer,), lab):
        for service, name in ("a1", "a2", "b1", "b2", "c1"):
            peer.register(service, port=80, id=name)
        assert await problems(lab) == []
        peer.set_status("a", "1", "OUT_OF_SERVICE")
        peer.report("b", "1", "DOWN")
        peer.report("c", "1", "DOWN", output="no database")
        assert await problems(lab) == [
            ("critical", "c has nothing UP"),
            ("notice", "b has 1 of 2 instances UP"),
            ("planned", "a has 1 of 2 instances UP"),
        ]
        worst = (await ask(lab))["problems"][0]
        assert (worst["cause"], worst["output"]) == ("1 on p1 is DOWN.", "no database")
        assert worst["since"] == peer.find("c", "1").to_json()["updated_at"]


async def test_a_check_that_never_passes_needs_attention_after_two_minutes(autojump_clock) -> None:
    """An instance that takes long to start, but fails no check, stays planned."""
    async with mesh(1) as (_, (peer,), lab):
        for service in "ab":
            peer.register(service, port=80, id="old")
        peer.register("a", port=81, id="new", checks=[{"ttl": 600}])
        peer.register("b", port=81, id="new", status="STARTING")
        await trio.sleep(30)
        peer.report_check("a", "new", "ttl", "critical", output="no database")
        await trio.sleep(110)
        assert {level for level, _ in await problems(lab)} == {"planned"}
        await trio.sleep(10)
        assert await problems(lab) == [
            ("notice", "a has 1 of 2 instances UP"),
            ("planned", "b has 1 of 2 instances UP"),
        ]
        assert (await ask(lab))["problems"][0]["cause"] == "new on p1 has never passed its check."


async def test_forget_is_never_advised_in_a_partition_without_a_warning(autojump_clock) -> None:
    """The larger side has its quorum, and has lost no service."""
    async with mesh(5) as (town, peers, lab):
        hosts = [peer.address[0] for peer in peers]
        town.network.cut(hosts[:3], hosts[3:])
        await until(lambda: peers[0].info().members["dead"] == 2, 120)
        await trio.sleep(2)
        (partition,) = (each for each in (await ask(lab))["problems"] if "forget" in each["cause"])
        assert partition["cause"].count("Never forget members during a partition") == 1


async def test_services_that_fail_in_one_way_are_one_problem(autojump_clock) -> None:
    """Numbers in their outputs may differ."""
    async with mesh(1) as (_, (peer,), lab):
        for number in range(20):
            peer.register(f"s{number}", port=80, id="1")
        for number in range(6):
            peer.report(f"s{number}", "1", "DOWN", output=f"no database after {number} s")
        peer.report("s9", "1", "DOWN", output="disk full")
        assert await problems(lab) == [
            ("critical", "6 services have nothing UP"),
            ("critical", "s9 has nothing UP"),
        ]


async def test_a_failing_host_is_one_problem(autojump_clock) -> None:
    """Whatever its instances say."""
    async with mesh(2) as (_, peers, lab):
        for service in "abcde":
            for peer in peers:
                peer.register(service, port=80, id=peer.name)
            peers[1].report(service, "p2", "DOWN", output=service)
        assert await problems(lab) == [("notice", "5 services have instances that are DOWN")]
        assert (await ask(lab))["problems"][0]["cause"].startswith("Most instances on p2 fail")


async def test_a_member_has_the_number_of_its_failing_instances(autojump_clock) -> None:
    """A drained one does not fail."""
    async with mesh(2) as (_, peers, lab):
        for service in "abc":
            peers[1].register(service, port=80, id="1")
        version = (await ask(lab))["version"]
        peers[1].report("a", "1", "DOWN")
        peers[1].set_status("b", "1", "OUT_OF_SERVICE")
        await trio.sleep(2)
        changed = (await ask(lab, version))["members"]["changed"]
        assert {x["name"]: x["failing"] for x in changed if x["failing"]} == {"p2": 1}


async def test_maintenance_is_one_planned_entry_until_a_service_is_empty(autojump_clock) -> None:
    """`gossamer info` names a service with nothing UP, whatever the cause."""
    async with mesh(2) as (_, peers, lab):
        for peer in peers:
            peer.register("a", port=80, id=peer.name)
        peers[1].begin_maintenance()
        assert await problems(lab) == [("planned", "p2 is in maintenance")]
        peers[1].register("b", port=80)
        assert (await problems(lab))[0] == ("warning", "b has nothing UP")


@pytest.mark.long
async def test_a_dead_member_names_the_service_that_vanished(autojump_clock) -> None:
    """The service is in no list any more."""
    async with mesh(4) as (_, peers, lab):
        peers[3].register("mail", port=25)
        await until(lambda: peers[0].knows("mail"), 10)
        peers[3].crash()
        await until(lambda: status(peers[0], "p4") == "dead" and not peers[0].knows("mail"), 900)
        assert await problems(lab) == [("critical", "p4 is dead, and mail is lost with it")]


@pytest.mark.long
async def test_a_partition_is_one_problem(autojump_clock) -> None:
    """It includes its members, their services and the degraded answers, and ends with the cut."""
    async with mesh(5) as (town, peers, lab):
        for number in range(8):
            peers[4].register(f"s{number}", port=80)
        await until(lambda: peers[0].knows("s7"), 10)
        town.network.cut([f"10.0.0.{n}" for n in (1, 2, 3)], ["10.0.0.4", "10.0.0.5"])
        await until(lambda: peers[0].info().members["dead"] == 2, 120)
        assert await problems(lab) == [("critical", "Partition: 2 members are unreachable")]
        (found,) = (await ask(lab))["problems"]
        assert (found["service_count"], len(found["services"])) == (8, 4)
        assert await cut_off(lab) == {"p4", "p5"}
        town.network.heal()
        await until(lambda: alive(peers[0]) == 5 and not peers[0].info().reasons, 120)
        assert await problems(lab) == []
        assert await cut_off(lab) == set()


@pytest.mark.parametrize(
    ("size", "hosts", "kind"),
    [(3, [1], "dead"), (12, [1], "dead"), (6, [1, 1, 1], "dead"), (6, [1, 2, 3], "partition")],
)
async def test_one_crashed_host_is_no_partition(
    autojump_clock, size: int, hosts: list[int], kind: str
) -> None:
    """Also if it was all of its zone, or ran several peers."""
    async with mesh(1) as (_, (peer,), _):
        (own,) = peer.members()
        members = [own] + [replace(own, name=f"m{n}") for n in range(size - len(hosts) - 1)]
        members += [
            replace(own, name=f"d{n}", status="dead", zone="far", address=(f"10.8.0.{host}", n))
            for n, host in enumerate(hosts, 1)
        ]
        found = find_problems(peer.info(), members, [], [], Past())
    assert [each.kind for each in found] == [kind]


@pytest.mark.long
@pytest.mark.parametrize(("fault", "kind"), [("crash", "dead"), ("pause", "partition")])
async def test_killed_programs_of_one_machine_are_no_partition(autojump_clock, fault, kind) -> None:
    """Silent ones may be cut off, as in a rehearsal with a firewall on loopback."""
    async with memory_mesh(0, profile="local") as local:
        settings = {"ip": "127.0.0.1", "bind": "127.0.0.1:7940-7949", "join": ["127.0.0.1:7940"]}
        peers = [await local.start(bootstrap_wait=0.1, **settings) for _ in range(4)]
        await until(lambda: alive(peers[0]) == 4, 30)
        for number in (2, 3):
            getattr(local, fault)(number)
        await until(lambda: peers[0].info().members["dead"] == 2, 120)
        async with open_peer_lab(peers[0]) as lab:
            assert [problem["kind"] for problem in (await ask(lab))["problems"]] == [kind]


async def test_faults_of_living_members(autojump_clock) -> None:
    """Conflicts, paths and clocks; members with the same fault are one problem."""
    async with mesh(1) as (_, (peer,), _):
        (own,) = peer.members()
        members = [
            replace(own, name="a", clock_offset=-90.0),
            replace(own, name="b", path="udp blocked"),
            replace(own, name="c", path="udp blocked", conflict=("10.0.0.9", 7)),
        ]
        found = find_problems(peer.info(), members, [], [], Past())
    assert [(each.title, each.cause) for each in found] == [
        ("Two processes claim the name c",
         "The second c is at 10.0.0.9:7. Give each peer a unique name."),
        ("Faulty path to 2 members", "Seen from p1: udp blocked."),
        ("a has a wrong clock", "a is 90 s behind the mesh."),
    ]  # fmt: skip


async def test_a_later_answer_has_only_the_changes(autojump_clock) -> None:
    """A caller sees its own change at once; a new digest does not change members in sync."""
    async with mesh(1) as (_, (peer,), lab):
        for service in "abc":
            peer.register(service, port=80, id="1")
        first = await ask(lab)
        peer.set_status("a", "1", "OUT_OF_SERVICE")
        peer.deregister("b", "1")
        peer.register("d", port=80)
        later = await ask(lab, first["version"])
    assert later["info"]["root"] != first["info"]["root"]
    assert later["members"] == {"whole": False, "removed": [], "changed": []}
    assert later["services"]["removed"] == ["b"]
    assert [each["name"] for each in later["services"]["changed"]] == ["a", "d"]


async def test_an_unknown_or_too_old_version_gets_all(autojump_clock, monkeypatch) -> None:
    """Such as that of the peer's earlier run, or one from before forgotten removals."""
    monkeypatch.setattr(_overview, "REMOVED", 1)
    async with mesh(1) as (_, (peer,), lab):
        for service in "abc":
            peer.register(service, port=80, id="1")
        old = (await ask(lab))["version"]
        peer.deregister("a", "1")
        peer.deregister("b", "1")
        for version in (old, "other-1", f"{old}9", f"{old}x", old + "9" * 5000):
            found = (await ask(lab, version))["services"]
            assert (found["whole"], len(found["changed"])) == (True, 1)


async def test_pages_share_one_reading(autojump_clock) -> None:
    """Twenty pages that ask at different moments of the pause get the same version."""
    async with open_town() as town, open_peer_lab(await town.start(1)) as lab:
        first = (await ask(lab))["version"]
        versions = []

        async def page(delay: float) -> None:
            await trio.sleep(delay)
            versions.append((await ask(lab, first))["version"])

        async with trio.open_nursery() as pages:
            for number in range(1, 21):
                pages.start_soon(page, number * _overview.PAUSE / 25)
    assert len({*versions}) == 1
    assert first not in versions


@pytest.mark.long
async def test_a_lost_region_needs_attention_until_it_returns(autojump_clock) -> None:
    async with open_regions(eu=1, us=1) as world, open_peer_lab(peer := world["eu"][0]) as lab:
        world.cut("us")
        await until(lambda: peer.regions()[1].status == "lost", 60)
        assert await problems(lab) == [("warning", "Region us is lost")]
        world.heal()
        await until(lambda: peer.regions()[1].status == "up", 60)
        assert await problems(lab) == []


async def test_a_generated_name_comes_with_its_current_services(autojump_clock):
    async with mesh(1) as (town, (named,), lab):
        embedded = await town.start(2, name="vm-0eea3c85")
        await embedded.joined()
        named.register("db", port=80)
        for service in ("orders", "thumbs"):
            embedded.register(service, port=80, id="1")
            await trio.sleep(2)
            members = (await ask(lab))["members"]["changed"]
            assert [member.get("services") for member in members] == [None, [service]]
            embedded.deregister(service, "1")


async def test_workers_come_with_the_service_of_their_own_keeper(autojump_clock):
    async with open_server_town(1) as town:
        seed, rng = await town.start(1), Random(1)
        await town.start(3, name="vm-0eea3c85")
        expected = {seed.name: None, "vm-0eea3c85": None}
        for service in ("orders", "thumbs"):
            server = await Server(town, 2, ["10.0.0.1:7940"], rng, service).start(workers=1)
            expected |= {peer.name: [service] for peer in server.peers}
        await trio.sleep(2)
        async with open_peer_lab(seed) as lab:
            members = (await ask(lab))["members"]["changed"]
        assert {member["name"]: member.get("services") for member in members} == expected
