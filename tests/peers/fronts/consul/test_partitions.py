"""Requests that change nothing at their peer still win over earlier ones behind a partition."""

from pathlib import Path

import pytest
import trio
from trio.testing import MockClock
from vendors.consul import open_client
from virtual.whole_peers import Town, until

from gossamer.peers import PeerConfig
from gossamer.peers.runtime.access import Authenticator


async def test_the_end_of_a_maintenance_wins(town: Town, autojump_clock: MockClock) -> None:
    owner, other = await town.start_many(2)
    async with open_client(owner) as client:
        await client.register(Name="web", ID="one", Port=80)
        [found] = await other.wait_for("web")
        town.network.cut(["10.0.0.1"], ["10.0.0.2"])
        other.set_status("web", found.id, "OUT_OF_SERVICE")
        await trio.sleep(1)
        await client.done("agent/service/maintenance/one?enable=false")
    town.network.heal()
    await until(lambda: other.lookup("web"), 20)


@pytest.mark.long
@pytest.mark.parametrize(
    ("path", "scope", "left"),
    [
        ("app/host", "app/*", ["app/port", "other"]),
        ("app/?recurse", "app/*", ["other"]),
        ("app/?recurse", "app/h", ["app/host", "app/port", "other"]),
    ],
)
async def test_a_deletion_wins_as_far_as_the_token_allows_it(
    town: Town, tmp_path: Path, autojump_clock: MockClock, *, path: str, scope: str, left: list[str]
) -> None:
    file = tmp_path / "tokens"
    file.write_text(f'[ops]\ntoken = "{"w" * 24}"\nscopes = ["kv:read:*", "kv:write:{scope}"]')
    file.chmod(0o600)
    here, other = await town.start_many(2)
    town.network.cut(["10.0.0.1"], ["10.0.0.2"])
    other.kv.put_all(dict.fromkeys(["app/host", "app/port", "other"], "value"))
    await trio.sleep(1)
    async with open_client(
        here, Authenticator(PeerConfig(name="p1", http_token_file=file))
    ) as client:
        reply = await client.wire.ask("DELETE", f"/v1/kv/{path}", X_Consul_Token="w" * 24)
        assert reply.status == 200
    town.network.heal()
    await until(lambda: here.kv.keys() == other.kv.keys() == left, 20)
