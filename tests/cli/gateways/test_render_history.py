"""When `render` reloads its program, while instances, template, check and disk change."""

from random import Random

import pytest
import trio
from virtual.gateway import PORTS, open_gateway

from gossamer.cli.common.failures import NegativeAnswer, NoPeer
from gossamer.cli.gateways import _output_file, _render_loop
from gossamer.cli.gateways._output_file import CommandFailed
from gossamer.peers.model import Lookup, Reason
from gossamer.testing import make_instance

pytestmark = pytest.mark.long

LOSS = (Reason("loss", "peers are missing"),)


@pytest.fixture
def gateway(tmp_path, monkeypatch):
    return open_gateway(tmp_path, monkeypatch)


async def test_changes_wait_for_a_quiet_second_but_at_most_for_ten(
    gateway, nursery, autojump_clock
):
    nursery.start_soon(gateway.loop.serve, 1)
    for port, second in enumerate([2, 5, 5.5, *(20 + 0.75 * step for step in range(16))], 1):
        await trio.sleep_until(second)
        assert gateway.is_ready == (second > 2)
        gateway.show(port)
    await trio.sleep_until(40)
    gateway.edit("99")
    await trio.sleep(5)
    gateway.show(1)
    await trio.sleep(5)
    assert gateway.reloads == [(2, {1}), (6.5, {3}), (30, {17}), (32.25, {19}), (41.25, {99})]
    assert gateway.checks == len(gateway.log) == 5


@pytest.mark.parametrize(
    ("fault", "message"), [("reload", "is not in use yet"), ("disk", "(Busy; mount its directory")]
)
async def test_each_outage_is_logged_once_and_retried(
    gateway, nursery, fault, message, autojump_clock
):
    nursery.start_soon(gateway.loop.serve, 0)
    for port in (1, 2):
        gateway.fault = fault
        gateway.show(port)
        await trio.sleep(12)
        gateway.fault = None
        await trio.sleep(8)
    assert gateway.reloads == [(15, {1}), (35, {2})]
    assert [message in line for line in gateway.log] == [True, False] * 2


async def test_a_failed_check_is_retried_ever_more_rarely_and_logged_once(
    gateway, nursery, monkeypatch, autojump_clock
):
    attempts = set()

    async def check(_command):
        attempts.add(trio.current_time())
        raise CommandFailed(f"{trio.current_time()} [emerg] {len(attempts)}#0: unknown directive")

    gateway.show(1)
    await gateway.loop.once(1)
    monkeypatch.setattr(_output_file, "_run", check)
    gateway.show(2)
    nursery.start_soon(gateway.loop.serve, 0)
    await trio.sleep(200)
    assert sorted(attempts) == [0, 5, 15, 35, 75, 135, 195]
    assert len(gateway.log) == 1


@pytest.mark.parametrize("cause", ["the only instance", "an included file"])
async def test_a_repair_outside_needs_no_further_change(
    gateway, nursery, tmp_path, cause, autojump_clock
):
    if cause == "the only instance":
        gateway.rejected = {1}
    else:
        gateway.edit("{% include 'part' %}")
    gateway.show(1)
    nursery.start_soon(gateway.loop.serve, 0)
    await trio.sleep(200)
    assert (gateway.reloads, len(gateway.log)) == ([], len(set(gateway.log)))
    gateway.rejected = set()
    (tmp_path / "part").write_text(PORTS)
    await trio.sleep(60)
    assert gateway.reloads == [(255, {1})]


async def test_a_rejected_instance_is_tried_again_every_five_minutes(
    gateway, nursery, autojump_clock
):
    gateway.rejected = {2}
    gateway.show(1, 2, 3)
    nursery.start_soon(gateway.loop.serve, 1)
    await trio.sleep(400)
    gateway.rejected = set()
    await trio.sleep(300)
    assert gateway.reloads == [(0, {1, 3}), (602, {1, 2, 3})]
    assert sum("is left out" in line for line in gateway.log) == 1
    gateway.pools = None  # a further rendering would fail
    await trio.sleep(400)
    assert len(gateway.log) == 3


async def test_the_program_gets_all_instances_that_template_and_check_accept(
    gateway, nursery, autojump_clock
):
    rng = Random(1)
    gateway.rejected = {3, 6}
    nursery.start_soon(gateway.loop.serve, 0)
    for step in range(40):
        if step % 8 == 0:
            unprintable = rng.choice([2, 4, 5])
            gateway.edit(PORTS.replace("port", f"port + 0 // (instance.port - {unprintable})"))
        ports = {1, *rng.sample(range(2, 9), rng.randrange(7))}
        gateway.show(*sorted(ports))
        await trio.sleep(1)
        assert gateway.reloads[-1][1] == ports - {3, 6, unprintable}
        checks = gateway.checks
        gateway.show(*rng.choice([sorted(ports), ()]), reasons=LOSS)
        await trio.sleep(1)
        assert gateway.checks == checks


async def test_an_instance_is_left_out_if_a_removal_makes_the_check_reject_it(
    gateway, nursery, autojump_clock
):
    gateway.needs = {2: 1}
    nursery.start_soon(gateway.loop.serve, 0)
    for ports in ([1, 2, 3], [2, 3]):
        gateway.show(*ports)
        await trio.sleep(1)
    assert [ports for _, ports in gateway.reloads] == [{1, 2, 3}, {3}]


async def test_the_search_for_rejected_instances_is_bounded(gateway, monkeypatch, autojump_clock):
    monkeypatch.setattr(_render_loop, "_MOST_CHECKS", 2)
    gateway.rejected = {8}
    gateway.show(*range(1, 9))
    await gateway.loop.once(1)
    assert gateway.reloads == [(0, {1, 2, 3, 4})]
    assert ["rejects too many" in line for line in gateway.log] == [True] * 4


async def test_once_has_one_timeout_for_all_its_waits(gateway, nursery, autojump_clock):
    async def change_another_service():
        while True:
            await trio.sleep(4)
            gateway.show(1)

    gateway.show(reasons=LOSS)
    with pytest.raises(NegativeAnswer, match="Nothing is written"):
        await gateway.loop.once(15)
    gateway.edit("{{ lookup('payments') }}")
    nursery.start_soon(change_another_service)
    with pytest.raises(NoPeer), trio.fail_after(60):
        await gateway.loop.once(15)
    assert trio.current_time() == 15


async def test_a_template_reads_services_and_keys_of_another_region(gateway, autojump_clock):
    remote = gateway.pools.of("us")
    remote.store_lookup(Lookup("orders", [make_instance()]))
    remote.list({"orders"})
    remote.values["port"] = "7"
    gateway.edit("{{ services(region='us') | length }} {{ kv('port', region='us') }}")
    await gateway.loop.once(1)
    assert gateway.reloads == [(0, {1, 7})]
