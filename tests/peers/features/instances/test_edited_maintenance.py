"""A member's maintenance covers the instances that registered there, wherever they were edited."""

import pytest
import trio
from virtual.http_wire import serve_lab
from virtual.whole_peers import open_town

from gossamer.peers.model import Instance, own_override
from gossamer.peers.runtime.peer import http_front

pytestmark = pytest.mark.long

PATH = "/v1/services/web/instances/w1"
KINDS = {
    "plain": {"port": 80},
    "leased": {"port": 80, "ttl": 10},
    "checked": {"port": 80, "ttl": 10, "checks": [{"name": "alive", "ttl": 3600}]},
    "file": None,
}


async def ask(peer, method, target, body=None, **headers):
    async with serve_lab(http_front(peer).server(peer)) as lab:
        reply = await lab.connect().ask(method, target, body, **headers)
    assert reply.status < 300, reply.json
    return reply


async def edit(peer, *weights):
    """Edit the instance once for each weight, with the ETag that the last edit returned."""
    document = (await ask(peer, "GET", PATH)).json
    for weight in weights:
        condition = {"If-Match": f'"{document["stamp"]}"'}
        document = (await ask(peer, "PUT", PATH, {**document, "weight": weight}, **condition)).json
        await trio.sleep(1)


async def beat(peer, seconds):
    for _ in range(seconds):
        if peer.find("web", "w1").ttl:
            await ask(peer, "PUT", f"{PATH}/heartbeat")
        await trio.sleep(1)


async def covering(peers, beating):
    """Return the members whose drain takes the instance out; their own maintenance must agree."""

    async def is_out():
        await beat(beating, 2)
        [status] = {peer.find("web", "w1").status for peer in peers}
        document = (await ask(peers[-1], "GET", PATH)).json
        # Clients restore an instance's own override, so they must tell it from maintenance.
        assert own_override(Instance.from_json(document)) is None
        assert status != "UP" or "registered_with" not in document
        return status == "OUT_OF_SERVICE"

    names = []
    for peer in peers:
        drain = f"/v1/drains?member={peer.name}"
        counted = (await ask(peers[-1], "PUT", f"{drain}&force=true", {})).json["instances"]
        names += [peer.name] * counted
        assert await is_out() == counted
        await ask(peers[-1], "DELETE", drain)
        assert not await is_out()
        assert (await ask(peer, "PUT", "/v1/maintenance", {})).json["instances"] == counted
        assert await is_out() == counted
        await ask(peer, "DELETE", "/v1/maintenance")
        assert not await is_out()
    return names


@pytest.mark.parametrize("kind", KINDS)
async def test_edits_leave_an_instance_to_its_registering_peer(kind, autojump_clock, tmp_path):
    (file := tmp_path / "web.toml").write_text('[[service]]\nname = "web"\nid = "w1"\nport = 80')
    async with open_town() as town:
        a = await town.start(1, **({"services_file": file} if kind == "file" else {}))
        peers = [a, await town.start(2), await town.start(3)]
        if kind != "file":
            await ask(a, "PUT", PATH, KINDS[kind])
        await trio.sleep(2)
        for weight, editor in enumerate((*peers[1:], peers[1], a), 1):
            await edit(editor, 2 * weight, 2 * weight + 1)
            assert a.find("web", "w1").weight == 2 * weight + 1
            assert await covering(peers, a) == [a.name], weight


@pytest.mark.parametrize("move", ["registers again", "loses its peer"])
async def test_an_edited_lease_moves_to_the_peer_that_its_service_uses_next(move, autojump_clock):
    async with open_town() as town:
        a, b, c = await town.start_many(3)
        await ask(a, "PUT", PATH, KINDS["leased"])
        await trio.sleep(1)
        await edit(b, 2)
        await beat(a, 15)
        if move == "registers again":
            await ask(b, "PUT", PATH, {**KINDS["leased"], "weight": 2})
        else:
            await ask(a, "PUT", "/v1/maintenance", {})
            await a.leave()
        await beat(b, 3)
        assert c.find("web", "w1").status == "UP"
        assert await covering([b, c] if move == "loses its peer" else [a, b, c], b) == [b.name]
