"""The shop of `gossamer demo --web`, on a virtual clock."""

from collections import Counter

import pytest
import trio
from trio.testing import MockClock

from gossamer.cli.demo._mesh import NAMES
from gossamer.cli.demo._shop import ROUND_TRIPS, hosts_of, programs_of
from gossamer.cli.demo._show import open_show


@pytest.mark.parametrize(
    ("hosts", "services", "instances"), [(3, 1, 1), (12, 3, 200), (7, 500, 500), (60, 500, 2000)]
)
def test_the_shop_has_the_size_that_you_ask_for(hosts: int, services: int, instances: int) -> None:
    """No two hosts, services or instances share a name, which would make them one."""
    zones = hosts_of(hosts)
    programs = programs_of(zones, services, instances)
    assert (len(zones), len(set(zones.values()))) == (hosts, 3)
    assert len({(each.namespace, each.service) for each in programs}) == services
    assert len({(each.namespace, each.service, each.id) for each in programs}) == instances


def test_the_names_of_released_demos_stay() -> None:
    """Scripts name these hosts and instances in the demo's routes."""
    zones = hosts_of(12)
    assert tuple(zones)[:8] == NAMES
    ids = [each.id for each in programs_of(zones, 39, None) if each.service == "orders"]
    assert ids == ["orders-aarhus", "orders-dover", "orders-genoa"]


@pytest.mark.long
async def test_the_shop_has_something_of_everything(autojump_clock: MockClock) -> None:
    """A peer sees the distances, a failing check, a canary, a second namespace and keys."""
    async with open_show(3, 39, None) as show:
        await show.start()
        await trio.sleep(6.5)
        peer = show.mesh.places[0].peer
        assert peer is not None
        for member in peer.members()[1:]:
            assert member.rtt == pytest.approx(ROUND_TRIPS["eu-north", member.zone], rel=0.2)
        statuses = Counter(each.status for each in peer.lookup("recommendations", all=True))
        assert statuses == {"UP": 2, "DOWN": 1}
        assert len(peer.lookup("checkout", tag="canary")) == 1
        assert peer.traffic("checkout") is not None
        assert len(peer.services("staging")) == 3
        assert peer.kv.get("features/new-cart") is not None


@pytest.mark.long
async def test_a_deploy_takes_one_instance_at_a_time(autojump_clock: MockClock) -> None:
    """The others stay `UP` meanwhile, and in the end all have the next version."""
    async with open_show(3, 3, None) as show:
        await show.start()
        peer = show.mesh.places[0].peer
        assert peer is not None
        show.deploy("orders")
        seen = []
        for _ in range(4):
            await trio.sleep(1)
            seen.append(sorted(each.metadata["version"] for each in peer.lookup("orders")))
            await trio.sleep(1)
        old, new = "1.3.0", "1.4.0"
        assert seen == [[old, old], [old, new], [new, new], [new, new, new]]
        assert show.progress is None
