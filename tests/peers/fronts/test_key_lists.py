"""Lists of keys reuse what they have encoded, and still show the store as it is."""

import gc
import json
from base64 import b64encode
from dataclasses import replace
from random import Random

import pytest
import trio
from vendors.consul import open_client
from virtual.whole_peers import open_town

from gossamer.peers import KeyValue
from gossamer.peers.fronts.kv._json_cache import ListCache, ListQuery
from gossamer.peers.model.api import as_stored
from gossamer.peers.system.http import JsonArray, encode_values

FOLDER = ".consul-folder"
KEYS = ["a", "a-b", f"a/{FOLDER}", "a/-", "a/.x", "a/b", "a/b/c", "a/b:c", "a/é", "ab", "gz", "z"]
PREFIXES = ["", "a", "a/", "a/.", "a/b", "g", "none"]


@pytest.fixture
async def peer():
    async with open_town() as town:
        yield await town.start(1)


@pytest.fixture
def loaded(monkeypatch):
    """The keys of all values that are loaded from the store."""
    keys, initialize = [], KeyValue.__init__

    def note(self, **fields):
        keys.append(fields["key"])
        initialize(self, **fields)

    monkeypatch.setattr(KeyValue, "__init__", note)
    return keys


@pytest.mark.parametrize("form", ["recurse", "keys", "native"])
async def test_a_list_loads_only_what_has_changed(peer, loaded, form, autojump_clock):
    for first in (0, 50, 100):
        peer.kv.put_all({f"app/{first + number}": "old" for number in range(50)})
    native = ListCache(peer.kv)
    async with open_client(peer) as client:

        async def read():
            if form == "native":
                return json.loads((await native.wait(ListQuery("app/"))).body)["items"]
            return await client.read(f"kv/app/?{form}")

        await read()
        peer.kv.put_all({"app/7": "new", "app/8": None, "app/new": "new"})
        loaded.clear()
        assert len(await read()) == 150
        assert set(loaded) == (set() if form == "keys" else {"app/7", "app/new"})


def _encode(values, earlier):
    with pytest.raises(StopIteration) as done:
        next(encode_values(as_stored(values), KeyValue.to_json, earlier, slice_bytes=1 << 20))
    return done.value.value


async def test_a_list_is_shared_until_a_value_or_its_expiry_changes(peer):
    """A step of the clocks postpones an expiry under the same stamp."""
    value = peer.kv.put("a", "1", ttl=60)
    first = _encode([value], None)
    assert _encode([value], first) is first
    postponed = replace(value, expires_at=value.expires_at + 5)
    assert json.loads(_encode([postponed], first).body) == [postponed.to_json()]


def _bytes_of_lists():
    gc.collect()
    return sum(each.size for each in gc.get_objects() if type(each) is JsonArray)


@pytest.mark.long
async def test_ever_new_lists_leave_little_behind(peer, autojump_clock):
    before = _bytes_of_lists()
    peer.kv.put("a" * 40, bytes(400_000))
    async with open_client(peer) as client:
        for length in range(40):
            for _ in range(2):
                await client.read(f"kv/{'a' * length}?recurse")
        assert 0 < _bytes_of_lists() - before <= 16 * 1024 * 1024


def _fold(name, prefix, separator):
    head, found, _ = name[len(prefix) :].partition(separator)
    return prefix + head + found


@pytest.mark.long
@pytest.mark.parametrize("seed", range(3))
async def test_lists_equal_a_plain_model(peer, seed, autojump_clock):
    rng, native = Random(seed), ListCache(peer.kv)
    # By the name in the store: the value, its stamp, and when it expires.
    model: dict[str, tuple[bytes, str, float]] = {}
    last: dict[str, tuple[object, int]] = {}
    async with open_client(peer) as client:
        for _ in range(40):
            for key in rng.sample(KEYS, rng.randrange(3)):
                if rng.random() < 0.3:
                    peer.kv.delete(key)
                    model.pop(key, None)
                else:
                    value, ttl = rng.randbytes(rng.choice([0, 5, 9000])), rng.choice([None, 15])
                    stamp = peer.kv.put(key, value, ttl=ttl).stamp
                    model[key] = value, stamp, trio.current_time() + (ttl or 1e9)
            await trio.sleep(rng.choice([0, 10]))
            model = {key: x for key, x in model.items() if x[2] > trio.current_time()}
            for prefix in rng.sample(PREFIXES, 3):
                items = json.loads((await native.wait(ListQuery(prefix))).body)["items"]
                assert items == [each.to_json() for each in peer.kv.items(prefix)]
                shown = sorted((key.removesuffix(FOLDER), x) for key, x in model.items())
                wanted = {name: x for name, x in shown if name.startswith(prefix)}
                index = await _check_consul(client.another(), prefix, wanted, rng.choice("/:"))
                if prefix in last and last[prefix][0] != wanted:
                    assert index > last[prefix][1]
                elif prefix in last:
                    assert index == last[prefix][1]
                last[prefix] = wanted, index


async def _check_consul(client, prefix, wanted, separator):
    """Compare each form of a list with the model, and return their index."""
    forms = ("recurse", "keys", f"keys&separator={separator}")
    values, names, folded = replies = [await client.get(f"kv/{prefix}?{x}") for x in forms]
    assert {reply.status for reply in replies} == {200 if wanted else 404}
    if wanted:
        assert names.json == list(wanted)
        assert folded.json == list(dict.fromkeys(_fold(x, prefix, separator) for x in wanted))
        assert [(each["Key"], each["Value"]) for each in values.json] == [
            (name, b64encode(value).decode() or None) for name, (value, _, _) in wanted.items()
        ]
        for each in values.json:
            if each["Key"].isascii():
                assert [each] == await client.read(f"kv/{each['Key']}")
    [index] = {reply.headers["x-consul-index"] for reply in replies}
    return int(index)
