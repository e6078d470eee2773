"""A lease does not outlive its checks, wherever its heartbeats go and whatever its owner does."""

from contextlib import suppress
from dataclasses import replace
from unittest.mock import Mock

import pytest
import trio
from real.needed import outside_ci, sampled
from virtual.checked_servers import PORT, QueueingServer
from virtual.whole_peers import open_town, schedule_by_seed, status, until, vanish

from gossamer.peers import NotFound, Unavailable
from gossamer.peers.model import Registration
from gossamer.peers.state.registry.ownership import OwnRecords, _own_records

pytestmark = pytest.mark.long

TTL = 9
WEB = Registration(
    service="web", id="w", address="10.0.1.1", port=PORT, ttl=TTL, source="http",
    checks=[{"http": "/", "interval": 1}],
)  # fmt: skip


class Site:
    """The instance's first owner, another peer, and a client that sends heartbeats."""

    def __init__(self, town, disk, *, prefers_owner, obeys_404):
        self.town, self.disk = town, disk
        self.owner = self.other = None
        self.server = QueueingServer(town, WEB.address)
        self.registrations = 0
        self.next_data_dir = None
        self._prefers_owner, self._obeys_404 = prefers_owner, obeys_404

    async def start_owner(self, **settings):
        self.owner = await self.town.start(2, **settings)

    async def send_heartbeats(self):
        while True:
            await trio.sleep(TTL / 3)
            peer = self.owner if self._prefers_owner and self.owner.is_running else self.other
            with suppress(Unavailable):
                try:
                    peer.heartbeat("web", "w")
                except NotFound:
                    if self._obeys_404:
                        self.registrations += 1
                        peer.register_or_replace(WEB)


async def restart(site):
    site.owner.abort()
    await trio.sleep(0.1)
    await site.start_owner(data_dir=site.next_data_dir)


async def restart_twice(site):
    await restart(site)
    await trio.sleep(1)
    await restart(site)


async def restart_twice_with_a_new_disk(site):
    for _ in range(2):
        await site.owner.leave()
        await site.start_owner(data_dir=site.disk / "new")
        await until(lambda: site.owner.lookup("web"), 1)


async def restart_and_edit(site):
    await restart(site)
    await until(lambda: site.owner.lookup("web"), 1)
    site.owner.register_or_replace(site.owner.find("web", "w").change(ttl=TTL + 1, stamp=None))


async def restart_and_edit_the_weight(site):
    await restart(site)
    await until(lambda: site.owner.lookup("web"), 1)
    site.owner.register_or_replace(site.owner.find("web", "w").change(weight=7, stamp=None))


async def leave(site):
    await site.owner.leave()


async def lose_the_host(site):
    vanish(site.town.network, site.owner)


async def edit_elsewhere(site):
    site.other.register_or_replace(site.other.find("web", "w").change(weight=7))


async def edit_elsewhere_and_leave(site):
    await edit_elsewhere(site)
    await trio.sleep(1)
    await leave(site)


async def edit_elsewhere_and_restart(site):
    await edit_elsewhere(site)
    await trio.sleep(1)
    await restart(site)


async def restart_with_the_disk(site):
    await site.owner.leave()
    await site.start_owner(data_dir=site.disk / "old")


async def register_at_both_and_leave(site):
    site.other.register_or_replace(WEB)
    await trio.sleep(1)
    await leave(site)


async def register_at_both_and_restart(site):
    site.other.register_or_replace(WEB)
    await trio.sleep(1)
    await restart(site)


KEEP_THE_CHECKS = [restart_with_the_disk, register_at_both_and_leave, edit_elsewhere]
EVENTS = [
    restart, restart_twice_with_a_new_disk, restart_and_edit, leave, lose_the_host,
    edit_elsewhere_and_leave, edit_elsewhere_and_restart, register_at_both_and_restart,
    *KEEP_THE_CHECKS,
]  # fmt: skip


async def open_site(town, nursery, disk, event, *, prefers_owner, obeys_404=False):
    site = Site(town, disk, prefers_owner=prefers_owner, obeys_404=obeys_404)
    await site.server.start(nursery)
    site.other = await town.start(1)
    await site.start_owner(data_dir=disk / "old" if event is restart_with_the_disk else None)
    site.owner.register_or_replace(WEB)
    await until(lambda: site.other.lookup("web"), 2)
    nursery.start_soon(site.send_heartbeats)
    return site


@pytest.mark.parametrize("obeys_404", [True, pytest.param(False, marks=outside_ci)])
@pytest.mark.parametrize("prefers_owner", [True, False], ids=["to_owner", "to_other"])
@pytest.mark.parametrize("event", EVENTS)
async def test_the_status_follows_the_server(
    event, prefers_owner, obeys_404, autojump_clock, monkeypatch, tmp_path
):
    schedule_by_seed(monkeypatch, 1)
    async with open_town() as town, trio.open_nursery() as nursery:
        site = await open_site(
            town, nursery, tmp_path, event, prefers_owner=prefers_owner, obeys_404=obeys_404
        )
        await event(site)
        await trio.sleep(4 * TTL)

        # Self-preservation keeps the instance of a vanished host, but as unverified.
        def is_up():
            return any(instance.verified for instance in site.other.lookup("web"))

        is_kept = obeys_404 or event in KEEP_THE_CHECKS
        assert is_up() or not is_kept
        assert site.registrations <= (event not in KEEP_THE_CHECKS)
        await site.server.crash()
        await until(lambda: not is_up(), 3)
        await site.server.start(nursery)
        await until(lambda: is_up() or not is_kept, 3)
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("prefers_owner", [True, False], ids=["to_owner", "to_other"])
@pytest.mark.parametrize("has_disk", [False, True], ids=["no_disk", "empty_disk"])
@pytest.mark.parametrize(
    "event",
    [
        restart, restart_twice, restart_and_edit, restart_and_edit_the_weight,
        register_at_both_and_restart,
    ],
)  # fmt: skip
async def test_a_client_learns_of_lost_checks_before_its_lease_ends(
    event, has_disk, prefers_owner, autojump_clock, tmp_path
):
    async with open_town() as town, trio.open_nursery() as nursery:
        site = await open_site(
            town, nursery, tmp_path, event, prefers_owner=prefers_owner, obeys_404=True
        )
        site.next_data_dir = tmp_path / "new" if has_disk else None
        await trio.sleep(0.5)
        await event(site)
        with trio.move_on_after(2 * TTL):
            async for found in site.other.watch("web"):
                assert found
        nursery.cancel_scope.cancel()


async def test_checks_that_are_registered_again_survive_the_next_restart(autojump_clock, tmp_path):
    async with open_town() as town, trio.open_nursery() as nursery:
        site = await open_site(
            town, nursery, tmp_path, restart, prefers_owner=False, obeys_404=True
        )
        site.next_data_dir = tmp_path / "new"
        await restart(site)
        await until(lambda: site.owner.lookup("web"), 1)
        site.owner.register_or_replace(WEB)
        await site.owner.leave()
        await site.start_owner(data_dir=site.next_data_dir)
        await trio.sleep(2 * TTL)
        assert site.other.lookup("web")
        assert site.registrations == 0
        nursery.cancel_scope.cancel()


async def test_stored_checks_are_never_published_as_lost(autojump_clock, monkeypatch, tmp_path):
    async with open_town() as town, trio.open_nursery() as nursery:
        site = await open_site(town, nursery, tmp_path, restart_with_the_disk, prefers_owner=False)
        write_tail = Mock(wraps=_own_records.write_tail)
        monkeypatch.setattr(_own_records, "write_tail", write_tail)
        await restart_with_the_disk(site)
        await trio.sleep(TTL)
        assert site.other.lookup("web")
        assert not any(call.kwargs.get("checks_lost_at") for call in write_tail.call_args_list)
        nursery.cancel_scope.cancel()


async def test_an_outdated_disk_does_not_hide_lost_checks(autojump_clock, tmp_path):
    async with open_town() as town:
        other, owner = await town.start(1), await town.start(2, data_dir=tmp_path / "old")
        await trio.sleep(1)
        await owner.leave()
        owner = await town.start(2, data_dir=tmp_path / "new")
        owner.register_or_replace(WEB)
        await until(lambda: other.knows("web"), 2)
        await owner.leave()
        await town.start(2, data_dir=tmp_path / "old")
        await trio.sleep(1)
        assert other.knows("web")
        with pytest.raises(NotFound, match="lost its checks"):
            other.heartbeat("web", "w")


@pytest.mark.parametrize("skew", [-5, 0, 5])
async def test_a_corrected_clock_does_not_hide_lost_checks(autojump_clock, tmp_path, skew):
    """The owner starts alone, and takes the mesh's time after it has published the loss."""
    async with open_town() as town:
        other, owner = await town.start(1), await town.start(2)
        owner.register_or_replace(replace(WEB, ttl=90))
        await trio.sleep(2)
        await owner.leave()
        owner = await town.start(2, data_dir=tmp_path)
        await trio.sleep(2)
        await owner.leave()
        await trio.sleep(10)  # a disk from the future restores no lease
        town.skew_new_clocks(skew)
        town.network.fabric.cut(["10.0.0.1"], ["10.0.0.2"])
        await town.start(2, data_dir=tmp_path, join=())
        await trio.sleep(20)
        town.network.fabric.heal()
        await until(lambda: status(other, "p2") == "alive", 40)
        await trio.sleep(3)
        with pytest.raises(NotFound, match="lost its checks"):
            other.heartbeat("web", "w")


async def test_lost_checks_of_an_earlier_life_do_not_count(autojump_clock, monkeypatch, tmp_path):
    """After a rollback, the owner keeps `checks_lost_at` although its checks run again."""
    async with open_town() as town, trio.open_nursery() as nursery:
        site = await open_site(town, nursery, tmp_path, restart, prefers_owner=False)
        site.next_data_dir = tmp_path / "new"
        await restart(site)
        await trio.sleep(1)
        monkeypatch.setattr(OwnRecords, "publish_lost_checks", lambda *_: None)
        site.owner.register_or_replace(WEB)
        await site.owner.leave()
        await site.start_owner(data_dir=site.next_data_dir)
        await trio.sleep(2 * TTL)
        assert site.other.lookup("web")
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("delay", sampled([2.0, 0.0, 0.2, 7.0, 11.0], in_ci=[2.0]))
@pytest.mark.parametrize("event", EVENTS)
async def test_a_removed_instance_does_not_return(
    event, delay, autojump_clock, monkeypatch, tmp_path
):
    """Its heartbeats go on, and its owner restarts once more after the removal."""
    schedule_by_seed(monkeypatch, 1)
    async with open_town() as town, trio.open_nursery() as nursery:
        site = await open_site(town, nursery, tmp_path, event, prefers_owner=delay < 5)
        await event(site)
        await trio.sleep(delay)
        with suppress(NotFound):  # it has expired
            site.other.deregister("web", "w")
        nursery.start_soon(restart, site)
        for _ in range(10 * 2 * TTL):
            assert not site.other.knows("web")
            await trio.sleep(0.1)
        assert not site.owner.knows("web")
        nursery.cancel_scope.cancel()


async def test_an_edit_has_no_checks_if_only_its_disk_knows_their_peer(autojump_clock, tmp_path):
    async with open_town() as town:
        editor, owner = await town.start(1, data_dir=tmp_path), await town.start(2)
        owner.register("web", id="w", port=80, ttl=300, checks=[{"ttl": 300}], status="UP")
        await until(lambda: editor.lookup("web", all=True), 2)
        editor.register_or_replace(editor.find("web", "w").change(weight=7))
        await trio.sleep(1)
        await editor.leave()
        vanish(town.network, owner)
        editor = await town.start(1, data_dir=tmp_path)
        await editor.joined()
        with pytest.raises(NotFound, match="has lost its checks"):
            editor.heartbeat("web", "w")
