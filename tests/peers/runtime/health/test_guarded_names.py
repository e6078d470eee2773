"""At a peer with tokens, the host name of an instance leads no check to loopback."""

import pytest
import trio
from real.ports import free_address

from gossamer import PeerConfig, open_peer
from gossamer.peers.runtime.health import CheckFailed

pytestmark = pytest.mark.sockets

PUBLIC, INTERFACE = "192.0.2.1", "10.0.0.5"


@pytest.mark.parametrize(
    ("address", "answers", "has_tokens", "goal"),
    [
        ("web-1", ["127.0.1.1"], True, INTERFACE),
        ("web-1", ["::1", "0.0.0.0"], True, INTERFACE),
        ("web-1", ["127.0.0.1", "fd00::7", "10.0.0.7"], True, "10.0.0.7"),
        ("localhost", ["127.0.0.1"], True, "localhost"),  # that needs the scope operate
        ("web-1", ["127.0.1.1"], False, "web-1"),
    ],
)
async def test_where_a_check_connects(address, answers, has_tokens, goal, tmp_path, monkeypatch):
    goals, connected = [], trio.Event()

    async def look_up(_):
        return answers

    async def never(_):
        await trio.sleep_forever()

    async def connect(host, _):
        goals.append(host)
        connected.set()
        raise CheckFailed("no connection")

    for name, stand_in in {
        "health._base.look_up": look_up,
        "health._base.source_for": {PUBLIC: INTERFACE}.get,
        "health._kinds.connect": connect,
        "peer._checked_instances.CheckedInstances.host": PUBLIC,
        "peer._instance_dns_refresh.HostNameWatch._next": never,
    }.items():
        monkeypatch.setattr(f"gossamer.peers.runtime.{name}", stand_in)
    tokens = tmp_path / "tokens.toml"
    tokens.write_text(f'[web]\ntoken = "{"w" * 24}"\nscopes = ["register:web"]\n')
    tokens.chmod(0o600)
    access = {"http": free_address(), "http_token_file": tokens} if has_tokens else {}
    async with open_peer(PeerConfig(bind=free_address(), **access)) as peer:
        peer.register("web", address=address, port=8080, checks=[{"tcp": True}])
        with trio.fail_after(30):
            await connected.wait()
    assert goals[0] == goal
