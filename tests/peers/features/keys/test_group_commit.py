"""Concurrent writes over HTTP share a commit, and no caller sees a difference."""

import json

import trio
from virtual.http_wire import serve_lab
from virtual.whole_peers import open_town, until

from gossamer.peers.runtime.peer._fronts_and_sources import http_front
from gossamer.peers.system.process import GroupCommit
from gossamer.peers.system.process._group_commit import MAX_GROUP


async def put_together(peer, paths, on_response):
    async def put(path):
        on_response(path, await lab.connect().ask("PUT", path, {"port": 80}))

    async with serve_lab(http_front(peer).server(peer)) as lab, trio.open_nursery() as nursery:
        for path in paths:
            nursery.start_soon(put, path)


async def test_one_pass_has_one_commit_for_each_full_group():
    commits = []
    group = GroupCommit(lambda: commits.append(None))
    async with trio.open_nursery() as nursery:
        for number in range(2 * MAX_GROUP):
            nursery.start_soon(group.handle, group.join, str(number))
    assert len(commits) == 2
    assert not group.join("written by the program")


async def test_the_history_and_the_audit_log_have_every_write(autojump_clock, tmp_path):
    def on_response(path, response):
        assert response.status in {200, 201}
        assert path.rpartition("/")[2] in {event.key or event.instance for event in peer.events()}

    paths = [f"/v1/kv/k{number // 3}" for number in range(45)]
    paths += [f"/v1/services/orders/instances/i{number}" for number in range(20)]
    async with open_town() as town:
        peer, other = await town.start(1, audit_log=tmp_path / "audit"), await town.start(2)
        await put_together(peer, paths, on_response)
        assert len(peer.events(kind="key")) == 45
        await until(lambda: len(other.kv.keys()) == 15 and len(other.lookup("orders")) == 20, 5)
    lines = map(json.loads, (tmp_path / "audit").read_text().splitlines())
    logged = sorted(line.get("key") or line["id"] for line in lines)
    assert logged == sorted(path.rpartition("/")[2] for path in paths)


async def test_a_durable_write_is_on_disk_before_its_response(tmp_path):
    def on_response(path, response):
        stored = b"".join(file.read_bytes() for file in tmp_path.glob("registry.db*"))
        assert response.json["stamp"].encode() in stored

    async with open_town() as town:
        peer = await town.start(1, data_dir=tmp_path)
        await put_together(peer, [f"/v1/kv/k{n}?durable=true" for n in range(8)], on_response)


async def test_a_peer_that_stops_before_the_commit_acknowledges_nothing(autojump_clock):
    statuses = []
    async with open_town() as town:
        peer = await town.start(1)
        peer.kv._store.subscribe("", lambda _: peer.abort())
        await put_together(peer, ["/v1/kv/a"], lambda _, response: statuses.append(response.status))
    assert statuses == [503]
