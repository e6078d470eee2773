"""Services as large, and with such texts, as Consul's agent takes them."""

import pytest
from trio.testing import MockClock
from vendors.consul import Client

from gossamer.peers import Peer


@pytest.mark.parametrize(
    "fields",
    [
        {"Tags": [f"traefik.{number:072}" for number in range(60)]},
        {"Tags": ["a", "b\nc" * 1000]},
        {"Tags": ["a", ""]},
        {"Meta": {f"{number:0128}": "v" * 512 for number in range(64)}},
        {"Meta": {"zone": "", "other": ""}},
        {"Meta": {"zone": "z" * 512}},
    ],
    ids=["many tags", "long tag", "empty tag", "most meta", "empty values", "long zone"],
)
async def test_it_comes_back_as_it_was_registered(
    client: Client, fields: dict, autojump_clock: MockClock
) -> None:
    await client.register(Name="web", Port=80, **fields)
    (entry,) = await client.read("health/service/web")
    assert {name: entry["Service"][name] for name in fields} == fields


async def test_it_may_have_more_than_eight_checks(
    client: Client, autojump_clock: MockClock
) -> None:
    checks = [{"CheckID": f"c{n}", "TTL": "1h", "Notes": "n" * 200} for n in range(20)]
    await client.register(Name="web", Port=80, Checks=checks)
    for number in range(20):
        assert await client.passing("web") == []
        await client.done(f"agent/check/pass/c{number}?note={'x' * 256}")
    assert await client.passing("web") == ["web"]


@pytest.mark.parametrize(
    ("given", "host"),
    [
        ("https://10.0.0.9:8443/api", "10.0.0.9"),
        ("10.0.0.9:80", "10.0.0.9"),
        ("[fd00::9]:80", "fd00::9"),
        ("[fd00::9]", "fd00::9"),
        ("db.example.com.", "db.example.com"),
        ("unix:///run/web.sock", "no-host.invalid"),
    ],
)
async def test_other_interfaces_get_the_host_in_an_address(
    peer: Peer, client: Client, given: str, host: str, autojump_clock: MockClock
) -> None:
    await client.register(Name="web", Port=80, Address=given)
    assert [each["ServiceAddress"] for each in await client.read("catalog/service/web")] == [given]
    assert [each.address for each in peer.lookup("web", portless=True)] == [host]
