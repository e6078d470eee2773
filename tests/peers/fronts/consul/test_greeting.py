"""What clients of Consul ask to find out whom they speak to."""

from trio.testing import MockClock
from vendors.consul import Client

from gossamer import __version__


async def test_the_root_answers_probes(client: Client, autojump_clock: MockClock) -> None:
    assert (await client.wire.get("/")).status == 200
    assert (await client.wire.get("/ui")).status == 404


async def test_the_version_begins_with_one_of_consul(
    client: Client, autojump_clock: MockClock
) -> None:
    found = await client.read("agent/self")
    assert found["Config"]["Version"] == f"1.12.0+gossamer.{__version__}"


async def test_tokens_of_the_agent_are_refused_as_without_acls(
    client: Client, autojump_clock: MockClock
) -> None:
    assert (await client.put("agent/token/default", {"Token": "x"})).status == 401
