"""The latest report of a TTL check counts, whichever peer gets it."""

from random import Random

import pytest
import trio
from virtual.checked_site import (
    EXPIRING,
    NAMES,
    PROBED,
    REPORTED,
    TTL,
    open_site,
)
from virtual.whole_peers import until

from gossamer.simulations.network import Rule

pytestmark = pytest.mark.long
USES_GIT = pytest.mark.processes
LONG = {"name": "ttl", "ttl": 300}


def record_of(site, number):
    """Return a peer's own record."""
    return site.peers[number]._registry._view.entry(NAMES).records[f"p{number}"]


async def keep_passing(site, number, seconds):
    for _ in range(seconds // 2):
        await site.use_consul(f"pass {number}")
        await trio.sleep(1.8)


# Results


async def test_a_stray_report_revives_no_result_of_another_check(autojump_clock, tmp_path):
    async with open_site(tmp_path) as site:
        await site.register((1, 2), REPORTED, {"name": "db", "ttl": 90})
        site.reports_to = 1
        site.report(2)
        await trio.sleep(3)
        site.report(1, "critical", "db")
        await trio.sleep(3)
        async with site.staying("DOWN"):
            site.report(2)
            await trio.sleep(TTL)


@pytest.mark.parametrize("number", [1, 2], ids=["the owner", "the spare"])
async def test_watchers_see_one_change_for_a_new_result(autojump_clock, tmp_path, number):
    async with open_site(tmp_path) as site:
        await site.register((1, 2), REPORTED)
        site.wakeups, output = 0, "x" * 200
        site.report(number, "critical", output=output)
        await trio.sleep(3)
        assert (site.status(), site.shown().output, site.wakeups) == ("DOWN", output, 1)
        assert record_of(site, 1).status == "DOWN", "for older readers"


async def test_watchers_see_one_change_if_a_spares_copy_overtakes_the_owner(
    autojump_clock, tmp_path
):
    async with open_site(tmp_path) as site:
        for number in (4, 5, 6):
            await site.start(number)
        await site.register((1, 2, 4, 5, 6), LONG)
        site.wakeups = 0
        # No peer gets two reports in a row, so the owner stays.
        for number, status in zip((2, 4, 5, 6, 1) * 4, ("warning", "passing") * 10, strict=True):
            site.report(number, status)
            await trio.sleep(2)
        assert site.wakeups == 20


class SlowReport(Rule):
    def judge(self, packet, fabric):
        return 0.5 if packet.destination[0] == "10.0.0.1" and b"later" in packet.data else None


async def test_no_check_expires_while_a_later_report_is_on_its_way(autojump_clock, tmp_path):
    """Peer 2 ends its outdated result, and the owner hears of that before the report to peer 4."""
    async with open_site(tmp_path) as site:
        await site.start(4)
        await site.register((1, 2, 4), LONG)
        site.report(2, "warning")
        await trio.sleep(10)
        site.town.network.fabric.add(SlowReport())
        site.report(4, "passing", output="later")
        for _ in range(300):
            await trio.sleep(0.01)
            assert site.status(1) == "UP"


async def test_steady_reports_to_two_peers_publish_nothing(autojump_clock, tmp_path):
    async with open_site(tmp_path) as site:
        await site.register((1, 2), REPORTED)
        site.wakeups, records = 0, set()
        for number in (2, 1) * 10:
            site.report(number)
            await trio.sleep(1)
            records |= {record_of(site, 1), record_of(site, 2)}
        assert (site.wakeups, len(records)) == (0, 2)


async def test_reports_to_random_peers_wake_no_watcher(autojump_clock, tmp_path):
    async with open_site(tmp_path) as site:
        await site.register((1, 2, 3), REPORTED, {"name": "db", "ttl": TTL})
        site.wakeups, rng, owner_was_idle = 0, Random(1), False
        for check in ("ttl", "db") * 60:
            site.report(rng.choice((1, 2, 3)), check=check)
            await trio.sleep(TTL / 6)
            owner_was_idle |= not any(each.is_valid for each in record_of(site, 1).heard_at("p1"))
        assert owner_was_idle
        assert site.wakeups == 0


async def test_the_owner_also_follows_a_client_to_two_other_peers(autojump_clock, tmp_path):
    async with open_site(tmp_path) as site:
        await site.register((1, 2, 3), REPORTED)
        async with site.staying("UP"):
            for number in (2, 3) * (5 * TTL // 2):
                site.report(number)
                await trio.sleep(1)
        assert site.shown().owner != "p1"


async def test_an_instance_at_one_peer_shares_no_results(autojump_clock, tmp_path):
    async with open_site(tmp_path) as site:
        await site.register((1,), REPORTED)
        assert not record_of(site, 1).heard_at("p1")


@pytest.mark.parametrize("delay", range(0, TTL, 2))
async def test_the_last_report_outlasts_its_peer_by_one_ttl(autojump_clock, tmp_path, delay):
    async with open_site(tmp_path) as site:
        await site.register((1, 2), REPORTED)
        site.reports_to = 2
        await trio.sleep(2 * TTL + delay)
        async with site.staying("UP"):
            await site.stop(2)
            await trio.sleep(TTL - 2)
        await until(lambda: site.status() == "DOWN", 3, 0.1)


@pytest.mark.parametrize("order", [(1, 2), (2, 1)], ids=["the owner", "the spare"])
@pytest.mark.parametrize("seconds", range(120, 120 + TTL, 2))
async def test_healing_revives_no_service_that_died_in_the_partition(
    autojump_clock, tmp_path, order, seconds
):
    async with open_site(tmp_path) as site:
        await site.register(order, REPORTED)
        for number in order:
            site.report(number)
        await trio.sleep(1)
        site.cut_off(1)
        await trio.sleep(seconds)
        site.town.network.heal()
        # A peer that returns is a live member some round trips before its records are current.
        seconds_up = 0
        for _ in range(200):
            await trio.sleep(0.1)
            seconds_up += 0.1 * any(site.status(number) == "UP" for number in site.peers)
        assert not site.peers[1].lookup("orders").degraded
        assert seconds_up < 0.5


async def test_a_later_report_ends_the_result_of_a_peer_in_its_grace(autojump_clock, tmp_path):
    async with open_site(tmp_path) as site:
        await site.register((1, 2), REPORTED)
        await site.stop(1, with_grace=True)
        site.report(2)
        await until(lambda: site.status() == "DOWN", TTL + 0.5, 0.1)


async def test_failures_at_several_peers_add_up_to_flapping(autojump_clock, tmp_path):
    async with open_site(tmp_path) as site:
        for other in ("o2", "o3"):  # so that it is not needed
            await site.register((3,), id=other)
        await site.register((1, 2), LONG)
        for number in (1, 2, 1):
            for status in ("critical", "passing"):
                site.report(number, status)
                await trio.sleep(1)
        site.report(2)
        await trio.sleep(1)
        assert site.status() == "DOWN"
        await until(lambda: site.status() == "UP", 20, 0.5)


# Traps of the design


@USES_GIT
async def test_an_upgrade_keeps_a_result_that_is_later_than_the_shared_ones(
    autojump_clock, tmp_path
):
    async with open_site(tmp_path, earlier=(1,)) as site:
        await site.register((1, 2), LONG)
        for number, status in ((2, "critical"), (1, "passing")):
            site.report(number, status)
            await trio.sleep(3)
        async with site.staying("UP"):
            await site.restart(1)
            await trio.sleep(10)


@USES_GIT
@pytest.mark.parametrize("number", [1, 2], ids=["reported to 1", "reported to 2"])
@pytest.mark.parametrize(
    ("frozen", "latest", "shown"), [("passing", "critical", "DOWN"), ("critical", "passing", "UP")]
)
async def test_results_that_0_20_left_unchanged_on_the_disks_do_not_return(
    autojump_clock, tmp_path, frozen, latest, shown, number
):
    async def restart_both(release):
        for peer in (1, 2):
            await site.stop(peer)
        for peer in (1, 2):
            await site.start(peer, release, joins=False)
        await trio.sleep(10)

    async with open_site(tmp_path) as site:
        await site.register((1, 2), LONG)
        for peer in (1, 2):
            site.report(peer, frozen)
            await trio.sleep(1)
        site.cut_off(3)
        await restart_both("76ba9c0c8")
        site.report(number, latest)
        await trio.sleep(30)  # until each disk has the other peer's records
        await restart_both(None)
        assert [site.status(peer) for peer in (1, 2)] == [shown] * 2


async def test_a_restart_loses_no_result_to_members_from_the_disk(autojump_clock, tmp_path):
    async with open_site(tmp_path) as site:
        await site.register((2,), LONG)
        await site.register((1,), LONG, reports=False)
        site.report(1)
        await trio.sleep(30)  # until the disk has the records of peer 2
        await site.stop(1, with_grace=True)
        site.cut_off(1)
        await site.start(1, joins=False)
        await trio.sleep(1)
        assert [result.is_valid for result in record_of(site, 1).heard_at("p1")] == [True]


async def test_the_end_of_a_ttl_at_the_owner_wakes_no_watcher(autojump_clock, tmp_path):
    async with open_site(tmp_path) as site:
        await site.register((1, 2), REPORTED)
        await trio.sleep(TTL - 2)
        site.wakeups = 0
        site.report(2)
        await trio.sleep(TTL - 1)
        assert not record_of(site, 1).heard_at("p1")[0].is_valid
        assert site.wakeups == 0


async def test_a_merged_status_lets_no_repeated_registration_take_the_instance(
    autojump_clock, tmp_path
):
    async with open_site(tmp_path) as site:
        await site.register((1, 2), REPORTED)
        site.report(2, "critical")
        await trio.sleep(2)
        assert (site.status(), site.shown().owner) == ("DOWN", "p1")


# New registrations


@pytest.mark.parametrize("reports", [False, True])
async def test_a_shorter_ttl_at_another_peer_ends_the_longer_one(autojump_clock, tmp_path, reports):
    async with open_site(tmp_path) as site:
        await site.register((1,), LONG)
        await site.register((2,), REPORTED, reports=reports)
        assert await until(lambda: site.status() == "DOWN", TTL, 0.1) > TTL - 1


@pytest.mark.parametrize("number", [1, 2], ids=["the same peer", "another peer"])
async def test_a_probe_ends_the_ttl_check_with_its_name(autojump_clock, tmp_path, number):
    async with open_site(tmp_path) as site:
        await site.register((1, 2), LONG)
        await site.register((number,), {**PROBED, "name": "ttl", "fall": 1}, tags=["new"])
        site.server.status = 500
        await until(lambda: site.status() == "DOWN", PROBED["interval"] + 1, 0.1)
        async with site.staying("DOWN"):
            await trio.sleep(TTL)


async def test_a_report_lets_a_new_probe_beside_it_count(autojump_clock, tmp_path):
    other = {**LONG, "name": "db"}
    async with open_site(tmp_path) as site:
        await site.register((1,), LONG, other)
        await site.register((2,), {**PROBED, "name": "ttl", "fall": 1}, other)
        site.server.status = 500
        await until(lambda: site.status() == "DOWN", PROBED["interval"] + 1, 0.1)


async def test_a_report_counts_for_a_check_that_was_a_probe(autojump_clock, tmp_path):
    async with open_site(tmp_path) as site:
        await site.register((1,), {**PROBED, "name": "ttl"})
        await until(lambda: site.status() == "UP", 10, 0.1)
        await site.register((2,), LONG, reports=False)
        site.report(2, "critical")
        await until(lambda: site.status() == "DOWN", 1, 0.1)


async def test_a_spare_whose_check_became_a_probe_keeps_nothing_alive(autojump_clock, tmp_path):
    async with open_site(tmp_path) as site:
        await site.register((1, 2), REPORTED)
        await site.register((2,), {**PROBED, "name": "ttl"})
        site.server.status = 500
        await until(lambda: site.status() == "DOWN", 2 * TTL, 0.1)


async def test_repeated_registrations_replace_no_reports(autojump_clock, tmp_path):
    async with open_site(tmp_path) as site:
        await site.register((1, 2), REPORTED)
        for _ in range(TTL):
            await trio.sleep(2)
            await site.register((1, 2), REPORTED, reports=False)
        assert site.status() == "DOWN"


async def test_a_result_outlasts_a_restart_and_a_new_tag(autojump_clock, tmp_path):
    async with open_site(tmp_path) as site:
        await site.register((1, 2), REPORTED)
        site.reports_to = 2
        await trio.sleep(3 * TTL)
        site.reports_to = None
        site.report(2)
        async with site.staying("UP"):
            await site.restart(2)
            await site.register((2,), REPORTED, reports=False, tags=["new"])
            await trio.sleep(TTL - 2)


@pytest.mark.parametrize("count", [8, 16])
async def test_many_failing_checks_with_long_outputs_fit_into_a_record(
    autojump_clock, tmp_path, count
):
    names = [f"{number:060}" for number in range(count)]
    async with open_site(tmp_path) as site:
        await site.register((1, 2), *({**LONG, "name": name} for name in names))
        for number, status, shown in ((2, "critical", "DOWN"), (1, "passing", "UP")):
            for name in names:
                site.report(number, status, name, output=name * 4)
            await trio.sleep(2)
            assert site.status() == shown
            assert [check.status for check in site.shown().checks] == [status] * count


# A client that has moved


@pytest.mark.parametrize("restarts", [False, True], ids=["running", "restarted"])
@pytest.mark.parametrize("seconds", [2, 3 * TTL], ids=["just moved", "followed"])
async def test_a_consul_client_can_change_its_service_where_it_reports(
    autojump_clock, tmp_path, seconds, restarts
):
    async with open_site(tmp_path) as site:
        await site.use_consul("register 2, register 1, pass 1")
        await keep_passing(site, 2, seconds)
        if restarts:
            await site.restart(2)
        async with site.consul(2) as client:
            assert ("o1" in await client.read("agent/services")) == (seconds > TTL)
        await site.use_consul("drain 2")
        assert site.status() == "OUT_OF_SERVICE"
        await site.use_consul("deregister 2")
        assert site.status() == "missing"


async def test_a_node_check_of_the_former_peer_does_not_concern_it(autojump_clock, tmp_path):
    async with open_site(tmp_path) as site:
        await site.use_consul("register 2, register 1, pass 1")
        await keep_passing(site, 2, 2 * TTL)
        async with site.consul(1) as former:
            await former.done("agent/check/register", {"Name": "disk", "TTL": "60s"})
        await keep_passing(site, 2, 4)
        async with site.consul(3) as reader:
            assert await reader.passing("orders") == ["o1"]


@pytest.mark.parametrize("seconds", [TTL // 2, 3 * TTL], ids=["just moved", "followed"])
async def test_deregister_after_at_a_former_peer_behind_a_cut_does_not_end_it(
    autojump_clock, tmp_path, seconds
):
    async with open_site(tmp_path) as site:
        await site.register((1, 3), EXPIRING)
        site.reports_to = 3
        await trio.sleep(seconds)
        site.cut_off(3)  # so that peer 1 has a majority, and does not wait
        async with site.staying("UP"):
            await trio.sleep(60)
            site.town.network.heal()
            await until(lambda: site.status(1) == "UP", 20, 1)


async def test_a_new_output_at_the_new_peer_shows_within_a_minute(autojump_clock, tmp_path):
    async with open_site(tmp_path) as site:
        await site.register((1, 2), REPORTED)
        site.report(1, "warning", output="old")
        for _ in range(33):
            await trio.sleep(2)
            site.report(2, "warning", output="new")
        assert site.shown().output == "new"
