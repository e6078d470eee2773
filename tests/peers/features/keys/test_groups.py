"""One call of `items` has all values of a `put_all` or none, wherever threads switch."""

import sys
from contextlib import contextmanager, suppress
from itertools import count

import pytest
import trio
from virtual.whole_peers import open_town, until

from gossamer import Changed

pytestmark = pytest.mark.long


@contextmanager
def at_each_line(action):
    """Call `action` wherever another thread could run in the key-value store."""

    def trace(frame, _event, _argument):
        if "/state/kv/" not in frame.f_code.co_filename:
            return None
        action()
        return trace

    former = sys.gettrace()
    sys.settrace(trace)
    try:
        yield
    finally:
        sys.settrace(former)


def group(number):
    """Change two keys, add one, and delete one."""
    values = dict.fromkeys(["db/a", f"db/m{number}", "db/z"], str(number))
    return {**values, f"db/m{number - 1}": None}


def read(peer):
    return tuple((item.key, item.text) for item in peer.kv.items("db/"))


def state(number):
    return tuple((key, text) for key, text in group(number).items() if text)


def lose_write(writer, key):
    """Drop a write before it is sent, as if its deletion had been evicted since."""
    [record] = [name for name in writer._gossip.parts[writer.name].records if name.endswith(key)]
    writer._gossip.withdraw(record, trio.current_time())
    writer.kv._store._keyspace.forget(record, 0)


async def test_a_reader_that_interrupts_the_peer_sees_whole_groups(autojump_clock):
    async with open_town() as town:
        writer, reader = await town.start_many(2)
        seen = {read(writer), read(reader)}  # the first read starts a store, under a lock
        with at_each_line(lambda: seen.update((read(writer), read(reader)))):
            for number in (1, 2):
                writer.kv.put_all(group(number), ttl=1)
                await trio.sleep(0.3)
            await trio.sleep(1)
        assert seen == {(), state(1), state(2)}


async def test_a_reader_that_the_peer_interrupts_sees_whole_groups(autojump_clock):
    async with open_town() as town:
        peer = await town.start(1)
        peer.kv.put_all(group(0))

        def write_once():
            if next(lines) == number:
                # The further key shifts the sorted names.
                values = {**group(number), f"a{number}": ""}
                peer.kv._store.put_all(values, now=trio.current_time())

        for number in range(1, 80):
            lines = count(1)
            with at_each_line(write_once):
                seen = read(peer)
            assert seen in (state(number - 1), state(number))
        assert read(peer) == state(number)


async def test_a_watch_wakes_when_the_whole_group_is_shown(autojump_clock):
    async with open_town() as town:
        peer, seen = await town.start(1), set()
        peer.kv._store.subscribe("db/", lambda _key: seen.add(read(peer)))
        peer.kv.put_all(group(1))
        assert seen == {state(1)}


@pytest.mark.parametrize("size", [1, 5000])
async def test_groups_stay_whole_when_other_peers_take_them_over(size, autojump_clock):
    async with open_town() as town:
        *others, reader = await town.start_many(5)
        await trio.sleep(5)
        town.network.cut([reader.address[0]], [peer.address[0] for peer in others])
        written, seen = set(), set()
        for number in range(3):
            others[-1].kv.put_all({f"db/{key}": f"{key}{number}" * size for key in "abcdef"})
            written.add(read(others[-1]))
        for _ in range(2):
            await others.pop().leave()
            await trio.sleep(20)
        reader.kv._store.subscribe("db/", lambda _key: seen.add(read(reader)))
        town.network.heal()
        await until(lambda: max(written) in seen, 30)
        assert seen <= written


@pytest.mark.parametrize("reader_was", ["cut off", "absent"])
@pytest.mark.parametrize("event", ["restart", "restart with a disk", "cut", "later writes"])
async def test_groups_stay_whole_for_a_peer_that_missed_them(
    event, reader_was, tmp_path, autojump_clock
):
    def note_keys(peer):
        peer.kv._store.subscribe("db/", lambda _key: seen.add(tuple(peer.kv.keys("db/"))))

    async with open_town() as town:
        disk, seen = tmp_path if "disk" in event else None, set()
        *others, reader = await town.start_many(4)
        writer = await town.start(5, data_dir=disk)
        await trio.sleep(5)
        town.network.cut(["10.0.0.4"], ["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.5"])
        keys = tuple(f"db/{letter}" for letter in "abcdef")
        writer.kv.put_all(dict.fromkeys(keys, "1"))
        await trio.sleep(1)
        if event == "cut":
            with town.network.cut(["10.0.0.5"], [peer.address[0] for peer in others]):
                await trio.sleep(90)
        elif event == "later writes":
            for _ in range(11):
                others[0].kv.put("db/a", "2")
                others[1].kv.put("db/b", "2")
            keys = keys[2:]
        else:
            writer.abort()
            await writer.left()
            note_keys(await town.start(5, data_dir=disk))
        await trio.sleep(60)
        reader = await town.start(6) if reader_was == "absent" else reader
        note_keys(reader)
        town.network.heal()
        await until(lambda: len(reader.kv.items("db/")) == 6, 30)
        assert {len(shown) for shown in seen if set(shown) & set(keys)} == {6}


@pytest.mark.parametrize("source", ["mesh", "own disk", "copies on a disk"])
async def test_a_start_does_not_wait_for_a_write_that_is_gone(source, tmp_path, autojump_clock):
    async with open_town() as town:
        writer = await town.start(1, data_dir=tmp_path / "1")
        other = await town.start(2, data_dir=tmp_path / "2")
        writer.kv.put_all({"db/a": "1", "db/b": "1"})
        lose_write(writer, "db/b")
        await trio.sleep(15)
        if source == "mesh":
            reader = await town.start(3)
            await reader.joined()
        else:
            writer.abort()
            other.abort()
            await trio.sleep(1)
            number = 1 if source == "own disk" else 2
            reader = await town.start(number, data_dir=tmp_path / str(number))
            await trio.sleep(0.1)
        assert read(reader) == (("db/a", "1"),)


@pytest.mark.parametrize("expected", ["replaced", "hidden"])
async def test_compare_and_set_waits_for_a_hidden_write(expected, autojump_clock):
    async def swap(peer, key):
        with suppress(Changed):
            await peer.kv.put(key, "swapped", cas=stamps[expected][key])
            swapped.add(key)

    async with open_town() as town:
        writer, *others = await town.start_many(3)
        keys, swapped = [f"db/{number}" for number in range(9)], set()
        stamps = {"replaced": {key: writer.kv.put(key, "1").stamp for key in keys}}
        await trio.sleep(5)
        with town.network.cut(["10.0.0.1"], ["10.0.0.2", "10.0.0.3"]):
            written = writer.kv.put_all(dict.fromkeys([*keys, "db/lost"], "2"))
            stamps["hidden"] = {item.key: item.stamp for item in written}
            lose_write(writer, "db/lost")
        await until(lambda: all(len(peer.kv.history(keys[0])) == 2 for peer in others), 5)
        await trio.sleep(8)
        assert {item.text for item in others[0].kv.items("db/")} == {"1"}
        async with trio.open_nursery() as nursery:
            for key in keys:
                nursery.start_soon(swap, others[0], key)
        assert swapped == (set(keys) if expected == "hidden" else set())


async def test_the_work_of_a_join_is_linear_in_the_number_of_groups(autojump_clock):
    async def lines_of_join(groups):
        async with open_town() as town:
            first = await town.start(1)
            for number in range(groups):
                first.kv.put_all({f"{number}/a": "1", f"{number}/b": "2"})
            lines = count()
            with at_each_line(lines.__next__):
                second = await town.start(2)
                await second.joined()
            await until(lambda: len(second.kv.items()) == 2 * groups, 0)
            return next(lines)

    assert await lines_of_join(200) < 4.5 * await lines_of_join(50)


@pytest.mark.parametrize("method", ["items", "keys", "history", "conflicts"])
async def test_a_list_is_marked_if_the_join_ends_during_the_read(method, autojump_clock):
    async with open_town() as town:
        kv = (await town.start(2)).kv
        with at_each_line(lambda: setattr(kv, "_doubts", tuple)):
            listed = getattr(kv, method)("db")
        assert [reason.code for reason in listed.reasons] == ["not-joined"]
