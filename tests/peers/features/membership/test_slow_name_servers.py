"""A seed with a name works however long the resolver takes, and delays no other seed."""

import math
import random

import pytest
import trio
from virtual.whole_peers import alive, open_town, until

from gossamer.peers.runtime.network import SeedAddresses
from gossamer.peers.runtime.settings import parse_seed
from gossamer.simulations import MemoryNetwork

pytestmark = pytest.mark.long

FORMS = ["seed", "srv:mesh", "file:seed", "file:srv:mesh", "file:hangs seed", "srv:partly"]


def slow_down(monkeypatch, network, delays):
    """Make each lookup of these names take so many seconds; return the list of all lookups."""
    kind, asked = type(network.host("10.0.0.1")), []

    def delayed(look_up):
        async def wait_first(host, name, *port):
            asked.append(name)
            await trio.sleep(delays.get(name, 0))
            return await look_up(host, name, *port)

        return wait_first

    for method in ("resolve", "services"):
        monkeypatch.setattr(kind, method, delayed(getattr(kind, method)))
    network.name("seed", "10.0.0.1")
    network.service("mesh", ("seed", 7940))
    network.service("partly", ("hangs", 7940), ("seed", 7940))
    return asked


def written(form, directory):
    """Return a seed; the words after `file:` become the lines of a file."""
    if not form.startswith("file:"):
        return form
    (directory / "seeds").write_text("\n".join(form.removeprefix("file:").split()))
    return f"file:{directory / 'seeds'}"


async def follow(nursery, network, texts, *, alone=True):
    seeds = SeedAddresses(network.host("10.0.0.2"), "0.0.0.0")
    seeds.keep(await seeds.look_up(map(parse_seed, texts)))
    nursery.start_soon(seeds.serve, lambda: alone, lambda: None)
    return seeds


# The C library waits 5 s for a silent server, and does so again for each search domain.
@pytest.mark.parametrize("delay", [0.7, 5.1, 8.1, 30.1])
@pytest.mark.parametrize("form", FORMS)
async def test_a_slow_name_resolves_and_stays_resolved(
    form, delay, tmp_path, monkeypatch, autojump_clock
):
    network = MemoryNetwork(random.Random(1))
    delays = {"seed": delay, "mesh": delay, "partly": delay, "hangs": math.inf}
    slow_down(monkeypatch, network, delays)
    async with trio.open_nursery() as nursery:
        began = trio.current_time()
        seeds = await follow(nursery, network, [written(form, tmp_path)])
        assert trio.current_time() - began <= 5
        lookups = 2 if "srv:" in form else 1
        await until(lambda: seeds.addresses, 3 + lookups * delay, 0.1)
        for _ in range(40):
            assert seeds.addresses == [("10.0.0.1", 7940)]
            await trio.sleep(1)
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("forms", [["hangs", "seed"], ["file:hangs seed"], ["srv:partly"]])
async def test_a_name_that_hangs_delays_no_other(forms, tmp_path, monkeypatch, autojump_clock):
    network = MemoryNetwork(random.Random(1))
    asked = slow_down(monkeypatch, network, {"hangs": math.inf})
    async with trio.open_nursery() as nursery:
        seeds = await follow(nursery, network, [written(form, tmp_path) for form in forms])
        for number in range(3, 13):
            network.name("seed", f"10.0.0.{number}")
            moved = [(f"10.0.0.{number}", 7940)]
            await until(lambda moved=moved: seeds.addresses == moved, 2.7, 0.1)
        assert asked.count("hangs") == 2, "each lookup that hangs takes a thread"
        nursery.cancel_scope.cancel()


async def test_slow_names_are_looked_up_once_in_a_period(monkeypatch, autojump_clock):
    network = MemoryNetwork(random.Random(1))
    asked = slow_down(monkeypatch, network, {"seed": 5.1, "other": 8.1})
    async with trio.open_nursery() as nursery:
        await follow(nursery, network, ["seed", "other"], alone=False)
        await trio.sleep(110)
        nursery.cancel_scope.cancel()
    assert sorted(asked) == ["other"] * 4 + ["seed"] * 4


async def test_a_lookup_that_never_ends_is_repeated(monkeypatch, autojump_clock):
    network, delays = MemoryNetwork(random.Random(1)), {"seed": math.inf}
    slow_down(monkeypatch, network, delays)
    async with trio.open_nursery() as nursery:
        seeds = await follow(nursery, network, ["seed"])
        await trio.sleep(3)
        delays.clear()
        await until(lambda: seeds.addresses, 63, 0.5)
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("at_start", [True, False])
async def test_a_peer_joins_although_one_name_server_is_silent(
    at_start, monkeypatch, autojump_clock
):
    async with open_town() as town:
        first = await town.start(1)
        slow_down(monkeypatch, town.network, {"seed": 5.1})
        second = await town.start(2, join=["seed"] if at_start else [])
        if not at_start:
            await second.join(["seed"])
        await until(lambda: alive(first) == alive(second) == 2, 10, 0.1)
