"""A change of any one field of a registration is noticed everywhere, and no path drops it.

Hot paths compare fields by hand, and formats list them; these tests fail if one lacks a field.
"""

from dataclasses import fields, replace

import pytest
import trio
from real.command_line import gossamer, spawn
from virtual.whole_peers import open_town, until
from virtual.whole_regions import open_regions

from gossamer import PeerConfig, run_in_thread
from gossamer.cli.commands.watch import _fields as changed_in_watch_command
from gossamer.cli.exec.command import exec_command
from gossamer.peers import Registration
from gossamer.peers.inputs import REGISTERED_FIELDS
from gossamer.simulations.scenario import toml_lines

ORIGINAL = Registration(
    service="orders", id="1", address="orders.example", ip="10.1.0.1", port=80, source="http"
)
NEW_VALUES = {
    "address": "other.example",
    "ip": "10.1.0.2",
    "port": 81,
    "ports": {"grpc": 9090},
    "scheme": "https",
    "tags": ("v2",),
    "metadata": {"team": "shop"},
    "weight": 7,
    "zone": "east",
    "ttl": 600,
    "region_address": "gateway.example:443",
    "status": "DOWN",
    "permanent": True,
    "source": "eureka",
    "foreign": "{}",
}
IDENTITY = {"service", "namespace", "id"}
# These instruct the registering peer; an instance does not show them as given.
INSTRUCTIONS = {"checks", "checked", "is_change", "stamp", "guest"}
# Only the registering API reads these, so they cause no event.
INTERNAL = {"source", "foreign"}


def test_every_field_is_covered():
    names = {field.name for field in fields(Registration)} - IDENTITY - INSTRUCTIONS
    assert names == NEW_VALUES.keys()
    assert names - INTERNAL - {"ip", "status", "permanent"} == set(REGISTERED_FIELDS)


@pytest.mark.long
@pytest.mark.parametrize("name", NEW_VALUES)
async def test_a_change_reaches_watches_histories_and_the_disk(autojump_clock, tmp_path, name):
    value = NEW_VALUES[name]
    async with open_town() as town:
        owner = await town.start(1, data_dir=tmp_path)
        # A peer that never looks the service up compares packed records.
        watcher, idle = await town.start(2), await town.start(3)
        before, _ = owner.register_or_replace(ORIGINAL)
        await trio.sleep(2)
        with watcher.watch("orders") as watch, trio.fail_after(5):
            await anext(watch)
            owner.register_or_replace(replace(ORIGINAL, **{name: value}))
            await anext(watch)
        after = watcher.find("orders", "1")
        assert getattr(after, name) == value

        await trio.sleep(1)
        if name not in INTERNAL:
            for peer in watcher, idle:
                event = peer.events(service="orders")[-1]
                assert {key.partition(".")[0] for key in event.changed} - {"own_status"} == {name}
        if name in REGISTERED_FIELDS:
            assert changed_in_watch_command(before.to_json(), after.to_json()) == [name]
            assert getattr(after.change(), name) == value
        await owner.secure(durable=True)
        for peer in owner, watcher, idle:
            peer.abort()
            await peer.left()

        restarted = await town.start(1, data_dir=tmp_path)
        assert getattr(restarted.find("orders", "1"), name) == value


# Each path carries all fields, except those that its test omits on purpose.


def values_without(*omitted):
    return {name: value for name, value in NEW_VALUES.items() if name not in omitted}


def values_of(instance, names):
    return {name: getattr(instance, name) for name in names}


@pytest.fixture
def peer(tmp_path):
    config = PeerConfig(bind="127.0.0.1:0", http="127.0.0.1:0", data_dir=tmp_path / "data")
    with run_in_thread(config) as running:
        yield running


@pytest.mark.sockets
def test_a_snapshot_registers_every_field_again(peer, tmp_path):
    """See `_body` in `cli/commands/snapshot_instances.py`."""
    values = values_without("ttl")  # it has only permanent instances
    file, http = str(tmp_path / "snapshot"), peer.info().http_address
    peer.register_or_replace(replace(ORIGINAL, **values))
    peer.secure(durable=True)
    assert gossamer("snapshot", "save", file, "--data-dir", str(tmp_path / "data")).code == 0
    peer.deregister("orders", "1")

    assert gossamer("register", "orders", "--snapshot", file, http=http).out == "1\n"

    assert values_of(peer.find("orders", "1"), values) == values


@pytest.mark.long
async def test_other_regions_get_every_field(autojump_clock):
    """See `instance_body` and `read_instance` in `peers/state/regions/_format.py`."""
    values = values_without("region_address")  # it replaces the address and the port
    async with open_regions(eu=1, us=1) as world:
        [eu], [us] = world["eu"], world["us"]
        for name, value in NEW_VALUES.items():
            us.register_or_replace(replace(ORIGINAL, service=name, **{name: value}))
        await trio.sleep(5)
        remote = {name: eu.lookup(name, region="us", all=True)[0] for name in NEW_VALUES}

    assert {name: getattr(remote[name], name) for name in values} == values
    assert remote["region_address"].netloc == NEW_VALUES["region_address"]


# The instance of a command or a file lives as long as that does, its checks decide its status, and
# its peer resolves its address.
NOT_DECLARED = {"ttl", "permanent", "status", "ip", *INTERNAL}


def option_values(value):
    if isinstance(value, dict):
        return [f"{key}={item}" for key, item in value.items()]
    return value if isinstance(value, tuple) else [value]


@pytest.mark.processes
@pytest.mark.sockets
def test_exec_registers_every_field(peer):
    """See `_OF_INSTANCE` in `cli/exec/command.py`."""
    values = values_without(*NOT_DECLARED) | {"address": "127.0.0.2"}  # needs no DNS
    flags = {option.name: option.opts[0] for option in exec_command.params}
    options = [f"{flags[name]}={text}" for name in values for text in option_values(values[name])]
    options += ["--http", peer.info().http_address, "--check-cmd", "true"]
    with spawn("exec", "orders", *options, "--", "sleep", "600") as process:
        try:
            [instance] = peer.wait_for("orders", timeout=60)
        finally:
            process.terminate()

    assert values_of(instance, values) == values


@pytest.mark.long
async def test_a_service_file_registers_every_field(autojump_clock, tmp_path):
    """See `_CHECKS` in `peers/runtime/sources/files/_reading.py`."""
    values = values_without(*NOT_DECLARED)
    lines = ["[[service]]", *toml_lines({"name": "orders", **values})]
    (tmp_path / "orders.toml").write_text("\n".join(lines))
    async with open_town() as town:
        owner = await town.start(1, services_dir=tmp_path)
        await until(lambda: owner.lookup("orders"), 10)
        assert values_of(owner.lookup("orders")[0], values) == values
