"""Each limit of the decision to restore leases, with Eureka's default timers."""

from dataclasses import replace

import pytest

from gossamer.peers.fronts.eureka.server._silence import Silence, leases_to_restore
from gossamer.peers.model import CheckState
from gossamer.peers.model.leases import Lease


@pytest.fixture
async def leases(peer):
    plain = peer.register("orders", port=80, ttl=90)

    def make(count=5, *, registered_at=-1000, renewed_at=-10, ttl=90, **fields):
        fields = {"source": "http", "foreign": "{}", "ttl": ttl, **fields}
        hosts = (replace(plain, address=f"10.1.0.{number}") for number in range(count))
        return [Lease(replace(host, **fields), ttl, registered_at, renewed_at) for host in hosts]

    return make


def restored(expired, listed=(), *, seconds=110, is_current=True):
    """Return how many leases return after a silence that began at 0."""
    steps = leases_to_restore(Silence(0, seconds), expired, listed, is_current=is_current)
    try:
        while True:
            next(steps)
    except StopIteration as done:
        return len(done.value)


async def test_it_takes_five_addresses(leases):
    assert restored(leases(5)) == 5
    assert restored(leases(4)) == restored(leases(20, address="127.0.0.1")) == 0


async def test_heartbeats_must_have_stopped_with_the_peers_requests(leases):
    for renewed_at, count in {-46: 0, -44: 5, 44: 5, 46: 0}.items():
        assert restored(leases(renewed_at=renewed_at), seconds=200) == count
    assert restored([*leases(), *leases(renewed_at=-60)]) == 5


async def test_a_short_ttl_covers_all_punctual_clients_but_no_ordinary_pause(leases):
    assert restored(leases(ttl=40, renewed_at=-29)) == 5
    assert restored(leases(ttl=40, renewed_at=-15), seconds=31) == 0


async def test_a_client_need_not_state_its_interval(leases):
    assert restored(leases(ttl=9, renewed_at=-1), seconds=11) == 5


async def test_a_client_that_had_a_path_disproves_the_outage(leases):
    for registered_at, renewed_at in (100, 100), (-1000, 60), (-1000, 20), (-1000, 109):
        listed = leases(1, registered_at=registered_at, renewed_at=renewed_at)
        assert restored(leases(), listed) == 0


async def test_other_listed_leases_disprove_nothing(leases):
    just_registered = leases(1, registered_at=109, renewed_at=109)
    long = [*leases(1, ttl=300, renewed_at=3), *leases(1, ttl=300, renewed_at=109)]
    native = leases(1, renewed_at=100, foreign="")
    assert restored(leases(), [*just_registered, *long, *native]) == 5


async def test_an_outdated_peer_restores_nothing(leases):
    assert restored(leases(), is_current=False) == 0


async def test_only_eurekas_leases_without_checks_return(leases):
    assert restored(leases(checks=(CheckState("http", "passing", "", 0),))) == 0
    assert restored(leases(foreign="")) == restored(leases(source="import")) == 0


async def test_a_lease_returns_once_without_a_heartbeat(leases):
    assert restored(leases(ttl=60, registered_at=0, renewed_at=45 - 60)) == 0
    assert restored(leases(ttl=60, registered_at=0, renewed_at=0)) == 5
