"""Traffic rules: settings in the key-value store that all callers of a service follow."""

import logging
import random
from collections import Counter
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from types import MappingProxyType
from unittest.mock import MagicMock

import pytest
import trio
from samples.balanced import Shown, instance, lookup
from trio.testing import MockClock
from virtual.whole_peers import Town, open_town, until

from gossamer.balance import Balancer
from gossamer.peers import BadInput, NoInstanceError
from gossamer.peers.model import Canary, Traffic

KEY = "gossamer/traffic/orders"
OF_FAILOVER = "gossamer/failover/orders"


@pytest.fixture
async def town(autojump_clock: MockClock) -> AsyncIterator[Town]:
    async with open_town() as town:
        yield town


class Ruled(Shown):
    """A peer with traffic rules."""

    def __init__(self, *instances, **rules) -> None:
        super().__init__(*instances)
        self.rules = Traffic(**rules)

    def traffic(self, service: str) -> Traffic:
        assert service == "orders"
        return self.rules


@pytest.mark.parametrize(
    ("text", "rules"),
    [
        (b'timeout = "1.5s"\nretries = 2\n', Traffic(timeout=1.5, retries=2)),
        (b'\xef\xbb\xbfCanary="v2 5%"\r\n\r\n', Traffic(canary=Canary("v2", 5))),
        (b"canary = 'release 7 0.5 %'", Traffic(canary=Canary("release 7", 0.5))),
        (b'timeout = 30 # seconds\nlater = "?"', Traffic(timeout=30)),
        (b'failover = "US, ap,us"', Traffic(failover=("us", "ap"))),
        (b'failover = ["nearest"]', Traffic(failover=("nearest",))),
        (b" None\n", Traffic()),
        (b"", Traffic()),
    ],
)
def test_rules_are_read_and_written(text: bytes, rules: Traffic) -> None:
    assert Traffic.read(text) == rules
    assert Traffic.read(str(rules).encode()) == rules


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("canary = v2 5%", "is not TOML"),
        ('canary = "5%"', "its share of the requests, from 0% to 100%, as in 'v2 5%'"),
        ('canary = "v2 101%"', "not 'v2 101%'"),
        ('canary = "v2 0.05"', "as in 'v2 5%', not 'v2 0.05'"),
        ('timeout = "2sec"', "a time such as 2s or 500ms, not '2sec'"),
        ("retries = 11", "retries must be an integer from 0 to 10"),
        ('timeout = "0s"', "timeout must be a number of seconds from 0.001"),
        ("retries: 1", "is not TOML"),
        ("timout = 1", "no traffic rule 'timout'; expected one of timeout, retries, canary"),
        ("", "no traffic rule: to undo all rules, write 'none'"),
        ('""\n', "to undo all rules"),
        ("retries = 1\n" + "#" * 5000, "at most 4096 bytes"),
    ],
)
async def test_wrong_rules_are_refused(town: Town, text: str, why: str) -> None:
    peer = await town.start(1)
    with pytest.raises(BadInput, match=why):
        peer.kv.put(KEY, text)
    assert peer.traffic("orders") is None


@pytest.mark.parametrize(
    "value", [b"a note", b'owner = "a"', b'{"timeout": 1}', b"\xff" * 9000], ids=range(4)
)
async def test_a_program_has_its_own_value_there(town: Town, value: bytes) -> None:
    """It is stored as it is and has no effect, but it never replaces rules."""
    peer = await town.start(1)
    assert peer.kv.put(KEY, value).value == value
    assert not peer.traffic("orders")
    peer.kv.put(KEY, "retries = 1")
    with pytest.raises(BadInput):
        peer.kv.put(KEY, value)
    assert peer.traffic("orders") == Traffic(retries=1)


@pytest.mark.parametrize(
    ("key", "text", "why"),
    [
        (OF_FAILOVER, 'failover = "us,nearest"', "must be 'nearest', or at most 32 regions"),
        (OF_FAILOVER, 'failover = "u.s"', "as in 'us,ap', not 'u.s'"),
        (OF_FAILOVER, 'failover = ""', "must be 'nearest'"),
        (OF_FAILOVER, "failover = [1]", "must be 'nearest'"),
        (OF_FAILOVER, "failover = us", "as in 'failover = \"nearest\"'"),
        (OF_FAILOVER, 'failower = "us"', "expected one of failover"),
        (OF_FAILOVER, 'failover = "us"\nretries = 1', f"belongs in the key {KEY}"),
        (KEY, 'failover = "us"\nretries = 1', f"belongs in the key {OF_FAILOVER}"),
    ],
)
async def test_a_wrong_failover_is_refused(town: Town, key: str, text: str, why: str) -> None:
    with pytest.raises(BadInput, match=why):
        (await town.start(1)).kv.put(key, text)


async def test_both_keys_give_one_set_of_rules(town: Town) -> None:
    """A command before 0.10.0 writes only the first; a user's value in the second has no effect."""
    peer = await town.start(1)
    peer.kv.put(OF_FAILOVER, "")
    peer.kv.put(OF_FAILOVER, "retries = 3")
    assert not peer.traffic("orders")
    peer.kv.put(OF_FAILOVER, 'failover = "us"')
    peer.kv.put(KEY, "retries = 1")
    assert peer.traffic("orders") == Traffic(retries=1, failover=("us",))
    peer.kv.delete(KEY)
    assert peer.traffic("orders") == Traffic(failover=("us",))
    peer.kv.delete(OF_FAILOVER)
    assert peer.traffic("orders") is None


async def test_files_of_windows_are_kept_as_plain_text(town: Town) -> None:
    """People read the value as it is, in the dashboard and elsewhere."""
    peer = await town.start(1)
    assert peer.kv.put(KEY, "retries = 1".encode("utf-8-sig")).value == b"retries = 1"
    with pytest.raises(BadInput, match="save it as UTF-8"):
        peer.kv.put(KEY, "retries = 1".encode("utf-16"))


async def test_all_peers_read_the_rules(town: Town) -> None:
    """They hold until someone writes `none`; a service in a namespace has its own."""
    first, second = await town.start_many(2)
    first.kv.put(KEY, "retries = 1")
    first.kv.put("gossamer/traffic/staging/orders", "retries = 5")
    await until(lambda: second.traffic("orders") == Traffic(retries=1), 10)
    await until(lambda: second.traffic("staging/orders") == Traffic(retries=5), 10)
    second.kv.put(KEY, "none")
    await until(lambda: first.traffic("orders") == Traffic(), 10)


async def test_rules_that_a_peer_cannot_read_have_no_effect(
    town: Town, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """A peer of another version may have accepted them."""
    peer = await town.start(1)
    monkeypatch.setattr("gossamer.peers.state.kv._record_format.clean_rules", lambda text, _: text)
    with caplog.at_level(logging.WARNING):
        peer.kv.put(KEY, "retries = many")
    assert peer.traffic("orders") == Traffic()
    assert f"the key {KEY} has no effect: the value is not TOML" in caplog.text


@pytest.mark.parametrize("key", [None, "user"])
def test_a_canary_gets_its_share_of_the_calls(key: str | None) -> None:
    """With keys, a share of them has it, and each keeps its version."""
    old, new = instance(1), instance(2, tags=("v2",))
    peer = Ruled(old, new, instance(3), canary=Canary("v2", 20))
    balancer = Balancer(peer, "orders", rng=random.Random(1), clock=peer.clock)
    seen = Counter[int]()
    for number in range(2000):
        with balancer.call(key=key and f"{key}-{number % 500}") as chosen:
            seen[chosen.port] += 1
    assert seen[2] == pytest.approx(400, rel=0.25)
    peer.rules = Traffic(canary=Canary("v2", 0))
    for _ in range(100):
        with balancer.call() as chosen:
            assert chosen.port != 2


def test_the_others_stand_in_for_a_canary() -> None:
    """They get its calls while it has no instance, and if a call there has failed."""
    peer = Ruled(instance(1), canary=Canary("v2", 100))
    balancer = Balancer(peer, "orders")
    with balancer.call() as chosen:
        assert chosen.port == 1
    peer.show(instance(1), instance(2, tags=("v2",)))
    with balancer.call() as chosen:
        assert chosen.port == 2
    with balancer.call(exclude=chosen) as other:
        assert other.port == 1


def test_metadata_can_name_the_version() -> None:
    found = MappingProxyType({"version": "v2"})
    assert Canary("v2", 5).has(replace(instance(1), metadata=found))
    assert not Canary("v2", 5).has(instance(1))


def test_rules_limit_the_retries() -> None:
    peer = Ruled(instance(1), instance(2), instance(3), retries=1)
    balancer = Balancer(peer, "orders")
    with balancer.call() as first:
        pass
    with balancer.call(exclude=first) as second:
        pass
    with (
        pytest.raises(NoInstanceError, match="have retries = 1: do not retry"),
        balancer.call(exclude=[first, second]),
    ):
        pass
    peer.rules = Traffic(retries=0)
    assert not balancer.may_retry()


def test_a_mock_of_a_peer_has_no_rules() -> None:
    """Programs test with peers that have any method."""
    peer = MagicMock()
    peer.lookup.return_value = lookup(instance(1))
    with Balancer(peer, "orders").call() as chosen:
        assert chosen.port == 1


@pytest.mark.long
async def test_rules_outlast_a_restart(town: Town, tmp_path: Path) -> None:
    """A peer follows them as soon as it shows the keys of its disk."""
    peer = await town.start(1, data_dir=tmp_path)
    peer.kv.put(KEY, "retries = 1")
    await trio.sleep(5)
    peer.abort()
    await peer.left()
    again = await town.start(1, data_dir=tmp_path)
    await until(lambda: again.kv.get(KEY), 120)
    assert again.traffic("orders") == Traffic(retries=1)
