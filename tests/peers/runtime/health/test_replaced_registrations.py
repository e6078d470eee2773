"""Reports of TTL checks for an id that was registered again, at another peer and address."""

from contextlib import suppress
from itertools import product
from random import Random

import pytest
import trio
from virtual.checked_site import ADDRESS, CONSUL, NAMES, PORT, REPORTED, TTL, open_site
from virtual.whole_peers import until

from gossamer import NotFound
from gossamer.peers import IdTaken

pytestmark = pytest.mark.long

OLD, NEW, ELSEWHERE = (ADDRESS, PORT), (ADDRESS, PORT + 1), ("10.9.0.2", PORT)


class Native:
    """A program with one TTL check."""

    def __init__(self, site, place):
        self.site, self.place, self.refusals = site, place, 0

    async def register(self, number):
        address, port = self.place
        await self.site.register([number], REPORTED, reports=False, address=address, port=port)

    async def report(self, number):
        """Return whether the peer has accepted the report."""
        try:
            with suppress(IdTaken):
                self.site.report(number)
        except NotFound:
            return False
        return True

    async def start(self, number):
        await self.register(number)
        await self.renew(number)

    async def renew(self, number, *, registers_at=None):
        if not await self.report(number):
            self.refusals += 1
            await self.register(registers_at or number)
            await self.report(number)


class Consul(Native):
    async def register(self, number):
        client = await self.site.agent(number)
        await client.register(**CONSUL | {"Address": self.place[0], "Port": self.place[1]})
        await trio.sleep(0.5)

    async def report(self, number):
        client = await self.site.agent(number, self.place[0])
        reply = await client.put("agent/check/pass/service:o1")
        assert reply.status in {200, 404}, reply
        return reply.status == 200


each_api = pytest.mark.parametrize("api", [Native, Consul])


def _up(site):
    return [(instance.address, instance.port) for instance in site.peers[3].lookup("orders")]


def _all(site):
    return site.peers[3].lookup("orders", all=True)


async def _renew(programs, seconds):
    """Let each program report to its peer; return what was `UP` after each round."""
    seen = []
    for _ in range(round(seconds / (TTL / 4))):
        for program, number in programs.items():
            await program.renew(number)
        await trio.sleep(TTL / 4)
        seen.append(_up(next(iter(programs)).site))
    return seen


@pytest.mark.parametrize(
    ("api", "place", "is_gone"),
    [
        *product([Native], [NEW, ELSEWHERE], [False, True]),
        *product([Consul], [NEW], [False, True]),
        (Consul, ELSEWHERE, False),
    ],
)
async def test_a_report_at_the_former_peer_asks_for_the_address(
    autojump_clock, tmp_path, api, place, is_gone
):
    async with open_site(tmp_path) as site:
        old, new = api(site, OLD), api(site, place)
        await old.start(1)
        await new.start(2)
        if is_gone:
            await site.stop(2)
            await trio.sleep(1)
        assert not await new.report(1)
        assert await _renew({new: 1}, 2 * TTL) == [[place]] * 8
        assert new.refusals == 1


@each_api
@pytest.mark.parametrize("restarts", [False, True])
async def test_refused_reports_keep_no_former_address_up(autojump_clock, tmp_path, api, restarts):
    async with open_site(tmp_path) as site:
        old, new = api(site, OLD), api(site, NEW)
        await old.start(1)
        if restarts:
            await site.restart(1)
        await new.start(2)
        for _ in range(TTL + 2):
            assert not await new.report(1)
            await trio.sleep(1)
        await site.stop(2)
        await until(lambda: [each.port for each in _all(site)] == [PORT], 30)
        assert site.status() == "DOWN"


@pytest.mark.parametrize(("api", "listed"), [(Native, [NEW]), (Consul, [OLD, NEW])])
async def test_two_live_programs_do_not_alternate(autojump_clock, tmp_path, api, listed):
    async with open_site(tmp_path) as site:
        old, new = api(site, OLD), api(site, NEW)
        await old.start(1)
        await new.start(2)
        assert await _renew({old: 1, new: 2}, 5 * TTL) == [listed] * 20
        assert (old.refusals, new.refusals) == (1, 0)
        assert (await _renew({old: 1}, 3 * TTL))[-4:] == [[OLD]] * 4


async def test_a_standby_learns_who_has_its_id(autojump_clock, tmp_path):
    async with open_site(tmp_path) as site:
        old, new = Native(site, OLD), Native(site, NEW)
        await old.start(1)
        await new.start(2)
        await old.renew(1)
        with pytest.raises(IdTaken, match=f"at peer p2 with {ADDRESS}:{PORT + 1}"):
            site.report(1)


@pytest.mark.parametrize("seed", range(3))
async def test_two_live_programs_behind_a_balancer_settle(autojump_clock, tmp_path, seed):
    rng = Random(seed)
    async with open_site(tmp_path) as site:
        programs, shown = (Native(site, OLD), Native(site, NEW)), []
        for number, program in enumerate(programs, 1):
            await program.start(number)
        for _ in range(60):
            for program in rng.sample(programs, 2):
                await program.renew(rng.randint(1, 3), registers_at=rng.randint(1, 3))
            await trio.sleep(TTL / 12)
            shown.append(_up(site))
        assert shown[-20:] in ([[OLD]] * 20, [[NEW]] * 20)


@each_api
@pytest.mark.parametrize("pause", [0, 2 * TTL])
async def test_a_rollback_to_the_former_address_is_up_at_once(autojump_clock, tmp_path, api, pause):
    async with open_site(tmp_path) as site:
        old, new = api(site, OLD), api(site, NEW)
        await old.start(1)
        await new.start(2)
        await _renew({new: 2}, pause)
        await trio.sleep(2)
        await old.start(1)
        seen = await _renew({old: 1}, 2 * TTL)
        assert all(OLD in places for places in seen)
        assert seen[-1] == [OLD]
        assert old.refusals == 0


async def test_one_consul_id_on_two_hosts_is_two_instances(autojump_clock, tmp_path):
    async with open_site(tmp_path) as site:
        one, other = Consul(site, OLD), Consul(site, ELSEWHERE)
        await one.start(1)
        await other.register(2)
        assert await _renew({one: 1, other: 2}, TTL) == [[one.place, other.place]] * 4
        assert one.refusals == other.refusals == 0


async def test_a_record_that_its_peer_probes_stays_a_fallback(autojump_clock, tmp_path):
    async with open_site(tmp_path) as site:
        for _ in range(2):  # two programs with TTL checks would now have a standby
            await site.register([1], {"http": "/", "interval": 1})
            await Native(site, NEW).start(2)
        await site.stop(2)
        await until(lambda: _up(site) == [OLD], 30)


@pytest.mark.processes
@pytest.mark.parametrize("earlier", [(2,), (3,)], ids=["the new owner", "the reader"])
async def test_the_previous_release_takes_part(autojump_clock, tmp_path, earlier):
    async with open_site(tmp_path, earlier) as site:
        old, new = Native(site, OLD), Native(site, NEW)
        await old.start(1)
        await new.start(2)
        assert await _renew({old: 1, new: 2}, 2 * TTL) == [[NEW]] * 8
        assert old.refusals == 1
        assert site.peers[3].find(*NAMES, owner="p1").port == PORT
