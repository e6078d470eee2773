"""Broadcasts as Consul's events."""

import sys
from base64 import b64decode
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock
from vendors.consul import Client, open_client
from virtual.whole_peers import Town, until
from virtual.whole_regions import open_regions

from gossamer.peers import Peer, PeerConfig
from gossamer.peers.runtime.access import Authenticator


class Watch:
    """Follows the list as `consul watch -type=event` does."""

    def __init__(self, client: Client, query: str = "") -> None:
        self._client, self._query, self._index = client, query, 0

    async def next(self) -> list[bytes] | None:
        """Return the payloads for the handler after one request; None if it would not run."""
        reply = await self._client.get(f"event/list?index={self._index}&wait=5s&{self._query}")
        known, self._index = self._index, int(reply.headers["x-consul-index"])
        ids = [int(each["ID"].replace("-", ""), 16) for each in reply.json]
        indexes = [(each >> 64) ^ (each % (1 << 64)) for each in ids]
        new = reply.json[indexes.index(known) + 1 :] if known in indexes else reply.json
        return None if known == self._index else [b64decode(each["Payload"]) for each in new]


async def test_an_event_is_a_broadcast_and_the_same_at_all_peers(
    town: Town, autojump_clock: MockClock
) -> None:
    one, two = await town.start_many(2)
    async with open_client(one) as here, open_client(two) as there:
        await trio.sleep(1)
        payload = b'\xff{"namespace": "x"}'
        fired = (await here.put("event/fire/deploy", payload)).json
        await until(two.kept_broadcasts, 5)
        assert [(each.name, each.payload) for each in two.kept_broadcasts()] == [
            ("deploy", payload)
        ]
        assert await there.read("event/list") == await here.read("event/list") == [fired]
        assert (await here.put("event/fire/empty")).json["Payload"] is None


# Whether the agent 1.7.3 `web-1` lists an event, with the services of the test below.
FILTERS = {
    "node=eb": True, "node=^eb": False, "node=WEB": False, "node=(?i)WEB": True,
    "node=&node=zzz": True, "node=zzz&service=cart": False, "node=(a*)*b": True,
    "service=shop": False, "service=^s-1$": True, "service=^cart$": True, "service=ext": False,
    "service=cart&tag=^v2$": True, "service=cart&tag=v1": False, "service=bare&tag=.*": False,
    # These have nothing like it at an agent.
    "service=^native$": True, "service=n-1": False, "service=red": False, "service=far": False,
}  # fmt: skip


async def test_each_peer_decides_whether_filters_mean_it(
    town: Town, autojump_clock: MockClock
) -> None:
    one, two = await town.start(1, name="db-9"), await town.start(2, name="web-1")
    async with open_client(one) as here, open_client(two) as there:
        for service in (
            {"Name": "shop", "ID": "s-1", "Tags": ["v1"], "Port": 1},
            {"Name": "cart", "Tags": ["v2"], "Port": 2, "Check": {"TTL": "1h"}},
            {"Name": "bare", "Port": 3},
        ):
            await there.put("agent/service/register", service)
        host = {"Node": "other", "Address": "10.9.9.9", "Service": {"Service": "ext"}}
        await there.put("catalog/register", host)
        two.register("native", id="n-1", port=4)
        two.register("red", namespace="red", port=5)
        one.register("far", port=6)
        await trio.sleep(1)
        watch = two.broadcasts("deploy")
        fired = {x: (await here.put(f"event/fire/deploy?{x}", x.encode())).json for x in FILTERS}
        await trio.sleep(2)
        meant = [each for each, is_meant in FILTERS.items() if is_meant]
        assert await there.read("event/list") == [fired[each] for each in meant]
        assert [each.text for each in iter(watch.take, None)] == meant
        own = ["node=&node=zzz", "node=(a*)*b", "service=far"]
        assert [each.text for each in one.kept_broadcasts()] == own
        shown = fired["service=cart&tag=v1"]
        assert [shown[f"{each}Filter"] for each in ("Node", "Service", "Tag")] == ["", "cart", "v1"]


async def test_a_peer_that_cannot_read_a_filter_says_so_and_runs_nothing(
    town: Town,
    autojump_clock: MockClock,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    one, two = await town.start_many(2)
    await trio.sleep(1)
    watch = two.broadcasts("deploy")
    one.broadcast_to("deploy", "costly", ["(.*)*", "", ""])
    one.broadcast_to("deploy", "plain", [".*", "", ""])
    monkeypatch.setitem(sys.modules, "re2", None)
    await trio.sleep(2)
    assert [(each.text, each.missed) for each in iter(watch.take, None)] == [("", 1), ("plain", 0)]
    assert "the extra 'consul'" in caplog.text


async def test_a_watch_wakes_at_once_and_only_for_its_name(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    async def send() -> None:
        for name in ("other", "deploy"):
            await trio.sleep(1)
            peer.broadcast(name, name)

    watch, began = Watch(client, "name=deploy"), trio.current_time()
    assert await watch.next() == []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(send)
        assert await watch.next() == [b"deploy"]
    assert trio.current_time() - began == pytest.approx(2, abs=0.1)


@pytest.mark.long
async def test_events_that_leave_the_list_do_not_disturb_a_watch(
    peer: Peer, autojump_clock: MockClock
) -> None:
    peer.broadcast("a", "old")
    async with open_client(peer) as client:
        watch = Watch(client)
        assert await watch.next() == [b"old"]
        while peer.kept_broadcasts():
            assert await watch.next() is None
        began = trio.current_time()
        assert await watch.next() is None
        assert trio.current_time() - began >= 5
        peer.broadcast("a", "new")
        assert await watch.next() == [b"new"]


async def test_a_watch_gets_a_burst_that_is_longer_than_the_list(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    watch, burst = Watch(client), [b"%d" % each for each in range(300)]
    await watch.next()
    for _ in range(2):
        for each in burst:
            peer.broadcast("a", each)
        assert await watch.next() == burst
    assert await Watch(client).next() == burst[-256:]


@pytest.mark.long
@pytest.mark.parametrize(
    ("path", "status"),
    [
        ("a?node=(", 400),
        ("a?service=web&tag=(?=a)", 400),
        ("a?node=a%0Ab", 400),
        (f"a?node={'a' * 513}", 400),
        ("a?node=%5CpL%7B300%7D", 400),
        ("a?tag=v1", 400),
        ("a?ns=staging", 400),
        ("a?dc=unknown", 500),
        ("a%20b", 400),
        ("", 400),
    ],
)
async def test_an_event_that_cannot_go_as_asked_is_not_sent(
    path: str, status: int, peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    assert (await client.put(f"event/fire/{path}")).status == status
    assert not peer.kept_broadcasts()


@pytest.mark.long
async def test_another_region_has_no_events_and_no_coordinates(autojump_clock: MockClock) -> None:
    async with open_regions(eu=1, us=1) as world, open_client(world["eu"][0]) as client:
        assert (await client.put("event/fire/a?dc=us")).status == 403
        assert (await client.get("event/list?dc=us")).status == 403
        assert await client.read("event/list?dc=eu") == []
        assert await client.read("coordinate/nodes?dc=us") == []
        found = await client.read("coordinate/datacenters")
        shown = [(each["Datacenter"], bool(each["Coordinates"])) for each in found]
        assert shown == [("eu", True), ("us", False)]


async def test_firing_and_listing_need_their_scopes(
    peer: Peer, tmp_path: Path, autojump_clock: MockClock
) -> None:
    file = tmp_path / "tokens"
    file.write_text(
        f'[sender]\ntoken = "{"s" * 24}"\nscopes = ["broadcast:deploy-*"]\n'
        f'[other]\ntoken = "{"o" * 24}"\nscopes = ["read", "operate", "register:*"]\n'
    )
    file.chmod(0o600)
    sender, other = f"token={'s' * 24}", f"token={'o' * 24}"
    access = Authenticator(PeerConfig(name="p1", http_token_file=file), token_parameter="token")
    async with open_client(peer, access) as client:
        assert (await client.put("event/fire/deploy-1")).status == 401
        assert (await client.put(f"event/fire/deploy-2?{other}")).status == 403
        assert (await client.put(f"event/fire/reboot?{sender}")).status == 403
        assert (await client.put(f"event/fire/deploy-3?{sender}")).status == 200
        assert (await client.get(f"event/list?{sender}")).status == 403
        assert [each["Name"] for each in await client.read(f"event/list?{other}")] == ["deploy-3"]
