"""One call of `items` has all values of a `put_all` or none, wherever threads switch."""

import sys
from contextlib import contextmanager
from itertools import count

import pytest
import trio
from virtual.whole_peers import open_town, until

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
