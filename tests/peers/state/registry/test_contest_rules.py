"""The rules of `_address_contests.py`, one by one: port 80 is the older process, 81 the newer."""

import pytest
from virtual.registry_bench import RegistryBench, expiry, ms, record, removal, stamp

from gossamer.gossip import LeasesRenewed
from gossamer.peers.model import IdTaken, NotFound
from gossamer.peers.state.records import Standing, decode_record
from gossamer.peers.state.registry.ownership._leases import mark_of

CURRENT, OUTDATED, STANDBY = Standing


def _lease(at, port, *, since=None, **values):
    return record(at, port=port, ttl=60, registered_ms=ms(at if since is None else since), **values)


def _standby(owner, at=-100):
    return _lease(at, 80, outdated_by=owner, is_standby=True)


def _older():
    """Return a bench at 20 s, at which the older process registered at 0 s."""
    bench = RegistryBench()
    bench.register(ttl=60)
    bench.run(20)
    return bench


def _standing(bench):
    return bench.mine().standing_at("me")


def _heartbeat(bench):
    """Return the class of the error that a heartbeat gets, or None."""
    try:
        bench.heartbeat()
    except (IdTaken, NotFound) as error:
        return type(error)
    return None


@pytest.mark.parametrize(
    ("others", "standing"),
    [
        ({"a": [_lease(10, 81)]}, OUTDATED),
        ({"a": [_lease(10, 80)]}, CURRENT),
        ({"a": [_lease(-10, 81)]}, CURRENT),
        ({"a": [record(10, port=81)]}, CURRENT),
        ({"a": [_lease(10, 81), removal(15, port=81)]}, CURRENT),
        ({"a": [expiry(_lease(10, 81), 10)]}, OUTDATED),
        ({"a": [expiry(_lease(-10, 81), -10)]}, CURRENT),
        ({"a": [removal(10, port=81)]}, CURRENT),
        ({"a": [expiry(_lease(0, 81), 0)]}, CURRENT),
        ({"a": [_lease(0, 81)]}, CURRENT),
        ({"a": [_lease(10, 81)], "b": [_lease(15, 80)]}, CURRENT),
        ({"a": [_lease(10, 81)], "b": [_lease(15, 80, outdated_by="b")]}, OUTDATED),
        ({"a": [_lease(10, 81)], "b": [_lease(-10, 80)]}, OUTDATED),
        ({"a": [_lease(15, 81, since=5)], "b": [_lease(10, 80, since=0)]}, STANDBY),
        ({"a": [_lease(15, 81, since=10)], "b": [_lease(10, 80, since=0)]}, OUTDATED),
        ({"a": [_lease(15, 81, since=-5)], "b": [_lease(10, 80, since=0)]}, OUTDATED),
        ({"c": [_lease(16, 82)], "a": [_lease(15, 81, since=5)], "b": [_lease(10, 80)]}, OUTDATED),
    ],
)
def test_the_standing_follows_the_leases_at_other_addresses(others, standing):
    bench = _older()
    for name, items in others.items():
        bench.put(name, *items)
    assert _standing(bench) is standing


def test_an_instance_without_a_lease_has_no_standing():
    bench = RegistryBench()
    bench.register()
    bench.put("a", _lease(10, 81))
    assert len(bench.core.published) == 1


def test_an_outdated_lease_is_renewed_by_no_heartbeat_until_its_service_registers():
    bench = _older()
    bench.put("a", _lease(10, 81))
    bench.withdraw("a", _lease(10, 81))
    with pytest.raises(NotFound, match=r"known: 192\.0\.2\.1:80\)"):
        bench.heartbeat()
    bench.handle(LeasesRenewed("b", (mark_of(("orders", "one")),)))
    assert bench.registry.silence("orders", "one", bench.now) == 20
    bench.register(ttl=60)
    assert (_standing(bench), _heartbeat(bench)) == (CURRENT, None)


@pytest.mark.parametrize(
    ("delay", "values", "rival", "is_alive", "port"),
    [
        (1, {}, _lease(10, 81), True, 81),
        (1.5, {}, _lease(10, 81), True, 80),
        (1, {"weight": 2}, _lease(10, 81), True, 80),
        (1, {}, _lease(10, 81, since=-10), True, 80),
        (1, {}, _lease(10, 81), False, 80),
    ],
)
def test_only_the_prompt_reply_of_the_older_process_makes_a_standby(
    delay, values, rival, is_alive, port
):
    bench = _older()
    bench.put("a", rival)
    if not is_alive:
        bench.fail("a")
    assert _heartbeat(bench) is NotFound
    bench.run(delay)
    bench.register(ttl=60, **values)
    assert bench.shown().port == port
    assert _standing(bench) is (STANDBY if port == 81 else CURRENT)


def _as_standby():
    bench = _older()
    bench.put("a", _lease(10, 81))
    _heartbeat(bench)
    bench.register(ttl=60)
    return bench


def test_the_reply_renews_the_lease_of_a_standby():
    bench = _as_standby()
    assert bench.seconds_until(lambda: bench.mine() is None) == 60


def test_a_standby_stays_one_when_the_newer_lease_has_expired():
    bench = _as_standby()
    bench.withdraw("a", _lease(10, 81))
    bench.put("a", expiry(_lease(10, 81), 10))
    assert (_standing(bench), _heartbeat(bench), bench.shown()) == (STANDBY, NotFound, None)


def test_a_standby_may_reply_for_a_whole_ttl():
    bench = _as_standby()
    bench.run(30)
    assert _heartbeat(bench) is IdTaken
    bench.run(30)
    bench.register(ttl=60)
    assert bench.shown().port == 81
    bench.run(1)
    bench.register(ttl=60)
    assert (bench.shown().port, _standing(bench)) == (80, OUTDATED)


def test_a_process_is_as_old_as_the_oldest_of_its_records():
    bench = _older()
    bench.put("b", _lease(-10, 81))
    bench.put("a", _lease(10, 81))
    _heartbeat(bench)
    assert (bench.register(ttl=60).port, bench.shown().port) == (80, 80)


@pytest.mark.parametrize(
    ("records", "dead", "error"),
    [
        ({"a": _lease(-10, 81, outdated_by="a")}, "", NotFound),
        ({"a": _lease(-10, 81), "b": _lease(-20, 80)}, "", None),
        ({"a": _lease(-10, 81), "b": _lease(-20, 80)}, "a", NotFound),
        ({"a": _lease(-10, 81), "b": _lease(-20, 80)}, "ab", NotFound),
        ({"a": _lease(-10, 81), "b": _lease(-20, 81)}, "ab", None),
        ({"a": _lease(-10, 81), "b": _lease(-20, 81)}, "a", None),
        ({"a": _lease(-10, 81, renewed=ms(-60)), "b": _lease(-20, 80, since=-5)}, "a", NotFound),
        ({"a": _lease(-10, 80, since=-30), "b": _lease(-20, 81)}, "", NotFound),
        ({"a": _lease(-10, 80, since=-30), "b": record(-20, port=81)}, "", None),
        ({"a": record(-10, registered_ms=ms(-30)), "b": _lease(-20, 81)}, "", None),
        ({"a": _lease(-10, 80, since=-30), "b": _lease(-20, 81), "c": removal(-15)}, "", None),
        ({"a": _lease(-10, 80, since=-30), "b": _lease(-20, 81, renewed=ms(-60))}, "b", None),
    ],
)
def test_a_peer_without_a_record_refuses_heartbeats_that_may_be_of_another_process(
    records, dead, error
):
    bench = RegistryBench()
    for name, item in records.items():
        bench.put(name, item)
    for name in dead:
        bench.leave(name)
    assert _heartbeat(bench) is error


@pytest.mark.parametrize(
    ("records", "registered_ms"),
    [
        ({"a": _lease(-10, 80), "b": _lease(-20, 80), "c": _lease(-30, 81)}, ms(-20)),
        ({"a": _lease(-10, 81)}, ms(0)),
        ({"a": _lease(10, 81)}, ms(10) + 1),
        ({"a": _lease(10, 81, since=5)}, ms(10)),
    ],
)
def test_a_process_is_younger_than_those_that_its_first_registration_knew(records, registered_ms):
    bench = RegistryBench()
    for name, item in records.items():
        bench.put(name, item)
    bench.register(ttl=60, weight=2)
    assert bench.mine().registered_ms == registered_ms


@pytest.mark.parametrize(("outdated_by", "registered_at"), [("b", -100), ("", 0)])
def test_an_expired_standby_keeps_its_age_until_the_newer_process_has_registered(
    outdated_by, registered_at
):
    bench = RegistryBench()
    bench.put("a", _standby("a"))
    bench.put("b", _lease(-10, 81, outdated_by=outdated_by))
    bench.put("c", _lease(-20, 81))
    bench.withdraw("a", _standby("a"))
    bench.register(ttl=60)
    assert bench.mine().registered_ms == ms(registered_at)


@pytest.mark.parametrize(("ttl", "standing"), [(60, OUTDATED), (None, CURRENT)])
def test_an_older_process_that_replaces_the_record_of_a_newer_one_is_outdated(ttl, standing):
    bench = RegistryBench()
    bench.put("a", _lease(-100, 80))
    bench.register(port=81, ttl=ttl)
    bench.register(ttl=60, weight=2)
    assert _standing(bench) is standing


@pytest.mark.parametrize(
    ("known", "standing"),
    [(None, OUTDATED), (_lease(-100, 80), CURRENT), (_lease(-100, 81), OUTDATED)],
)
def test_an_unexpected_standby_makes_the_newer_process_register_again(known, standing):
    bench = RegistryBench()
    if known:
        bench.put("a", known)
    bench.register(port=81, ttl=60, weight=2)
    bench.put("b", _standby("b"))
    assert _standing(bench) is standing


@pytest.mark.parametrize(
    "others",
    [
        [_lease(-100, 81, outdated_by="a", is_standby=True)],
        [_standby("a"), removal(-50, port=80)],
        [_standby("a"), _lease(10, 81)],
    ],
    ids=["same address", "removed", "later owner"],
)
def test_only_the_latest_record_answers_for_a_standby_at_another_address(others):
    bench = RegistryBench()
    bench.register(port=81, ttl=60)
    for name, item in reversed(list(zip("ab", others, strict=False))):
        bench.put(name, item)
    assert not any(decode_record(value).standing_at("me") for value in bench.core.published)


@pytest.mark.parametrize(
    ("end", "standing"),
    [("expired", OUTDATED), ("owner died", OUTDATED), ("deregistered", CURRENT)],
)
def test_the_newer_process_registers_again_if_its_standby_vanishes(end, standing):
    bench = RegistryBench()
    bench.put("a", _standby("a"))
    bench.register(port=81, ttl=60)
    assert (_standing(bench), bench.mine().stamp) == (CURRENT, stamp(0))
    if end == "expired":
        bench.withdraw("a", _standby("a"))
    elif end == "owner died":
        bench.fail("a")
    else:
        bench.put("a", removal(1, port=80))
        bench.withdraw("a", _standby("a"))
        bench.withdraw("a", removal(1))
    assert _standing(bench) is standing
