"""A change of any one field of a registration is noticed everywhere.

Hot paths compare fields by hand; these tests fail if one of them lacks a field.
"""

from dataclasses import fields, replace

import pytest
import trio
from virtual.whole_peers import open_town

from gossamer.cli.commands.watch import _fields as changed_in_watch_command
from gossamer.peers import Registration
from gossamer.peers.inputs import REGISTERED_FIELDS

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
