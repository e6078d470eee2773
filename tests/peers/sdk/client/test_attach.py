"""Programs that are attached to a peer: real sockets, since their link is a blocking thread."""

import asyncio
import inspect
import os
import socket
import subprocess
import sys
import threading
import time
from contextlib import ExitStack, suppress
from types import SimpleNamespace

import pytest
import trio
from real.ports import free_address

from gossamer import (
    BadInput,
    Conflict,
    NoInstanceError,
    PeerConfig,
    TcpCheck,
    Unavailable,
    WaitTimeout,
    run_in_thread,
)
from gossamer.balance import Balancer
from gossamer.client import AccessDenied, AsyncAttachedPeer, Unreachable, attach
from gossamer.peers.fronts.native import _attach_session
from gossamer.peers.model import Drain, Sample
from gossamer.peers.sdk.client import _peer_connection, _replica

pytestmark = pytest.mark.sockets


def until(condition):
    ends = time.monotonic() + 20
    while not (found := condition()):
        assert time.monotonic() < ends
        time.sleep(0.005)
    return found


def http(peer):
    return "{}:{}".format(*peer.http_address)


def ids(found):
    return [each.id for each in found]


def codes(found):
    return [each.code for each in found.reasons]


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def start(stack):
    def start(name="a", **settings):
        settings = {"bind": "127.0.0.1:0", "http": free_address(), "profile": "local", **settings}
        peer = stack.enter_context(run_in_thread(PeerConfig(name=name, **settings)))
        if "join" not in settings:
            peer.joined(20)
        return peer

    return start


@pytest.fixture
def peer(start):
    return start()


@pytest.fixture
def program(peer, stack):
    return stack.enter_context(attach([http(peer)], first_wait=20))


@pytest.fixture
def nobody():
    """An address at which connections are refused."""
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        yield "{}:{}".format(*unused.getsockname())


@pytest.mark.parametrize(
    "asked",
    [{}, {"all": True}, {"tag": "!v2"}, {"near": "z2"}, {"metadata": {"n": "1"}}, {"zone": "z0"}],
)
def test_lookups_are_those_of_the_peer(peer, program, asked):
    for n in range(4):
        fields = {"tags": [f"v{n}"], "zone": f"z{n}", "metadata": {"n": str(n)}}
        peer.register("orders", port=80 + n, status="DOWN" if n == 3 else "UP", **fields)
    found = program.lookup("orders", **asked)
    assert found.to_json() == peer.lookup("orders", **asked).to_json()


def test_a_watch_has_each_change_and_unchanged_instances_stay(peer, program):
    peer.register("orders", id="1", port=1)
    with program.watch("orders") as watch:
        (first,) = next(watch)
        peer.register("orders", id="2", port=2)
        assert next(watch)[0] is first
        peer.deregister("orders", "1")
        assert ids(next(watch)) == ["2"]
        with pytest.raises(WaitTimeout):
            watch.wait(0)


def test_changed_waits_for_another_index(peer, program):
    index = program.index("orders")
    with pytest.raises(WaitTimeout):
        program.changed("orders", index, 0)
    peer.register("orders", port=1)
    assert program.changed("orders", index, 20) > index


def test_each_call_of_a_peer_is_there_or_says_what_to_use(peer, program):
    def arguments(call):
        found = inspect.signature(call).parameters.values()
        return {each.name for each in found if each.kind is each.POSITIONAL_OR_KEYWORD}

    awaited, refused = AsyncAttachedPeer(program._attachment), set()
    pairs = [(peer, program), (peer, awaited), (peer.kv, program.kv), (peer.kv, awaited.kv)]
    for member, attached in [*pairs, (peer.watch("a"), program.watch("a"))]:
        for name in dir(type(member)):
            if name.startswith("_") or (attached is awaited and name == "close"):
                continue
            if not hasattr(attached, name):
                with pytest.raises(AttributeError, match=r"is not a member of the mesh, .*: \w"):
                    getattr(attached, name)
                refused.add(name)
            elif callable(call := getattr(member, name)) and name != "register_or_replace":
                theirs = inspect.signature(getattr(attached, name)).parameters
                is_open = any(each.kind is each.VAR_KEYWORD for each in theirs.values())
                assert is_open or arguments(call) <= theirs.keys(), name
    assert refused == {
        "address",
        "addresses",
        "http_address",
        "config",
        "metrics",
        "keys",
        "reload",
        "answer",
        "coordinates",
        "kept_broadcasts",
    }


def test_the_state_of_the_peer_has_the_same_kinds(peer, program, monkeypatch):
    assert (program.condition().answers, program.condition().reasons) == (True, ())
    assert program.statistics().keys() == peer.statistics().keys()
    sample = Sample(
        at=5, alive=2, agreeing=1, changes=0, delay_p50=None, delay_p99=1, degraded=False
    )
    monkeypatch.setattr(type(peer._target._course), "samples", (sample,), raising=False)
    assert program.convergence() == (sample,)


def test_keys_change_only_under_their_prefix(peer, program):
    program.kv.put_all({"app/a": "1", "app/ab": "1", "other": "1"})
    assert all([program.kv.items(), program.kv.items("app/"), program.kv.get("app/a")])
    index = program.kv.index
    program.kv.put("other", "2")
    with pytest.raises(WaitTimeout):
        program.kv.changed("app/", index, timeout=0)
    peer.kv.delete("app/ab")
    assert program.kv.changed("app/", index, timeout=20) > index
    with pytest.raises(WaitTimeout):
        program.kv.changed("app/a", index, exact=True, timeout=0)


def test_replicated_names_the_peers_that_have_an_instance(start, peer, program):
    instance = program.register("orders", id="1", port=80)
    with pytest.raises(WaitTimeout):
        program.replicated(instance, 1, 0.01)
    other = start("b", join=["{}:{}".format(*peer.address)])
    assert program.replicated(instance, 1, 20) == ("b",)
    with pytest.raises(Conflict, match="owned by b"):
        program.replicated(other.register("orders", port=81))


def test_secure_needs_what_it_needs_at_the_peer(program):
    with pytest.raises(Conflict, match="no disk"):
        program.secure(durable=True)
    with pytest.raises(WaitTimeout):
        program.secure(replicas=1, timeout=0.01)


def test_a_program_that_starts_before_its_peer_is_registered(start, stack):
    address = free_address()
    program = stack.enter_context(attach(address, first_wait=20, timeout=20))
    early = threading.Thread(target=lambda: program.register("orders", id="1", port=80))
    early.start()
    until(lambda: program._replica._waiters)
    assert ids(start(http=address).wait_for("orders", timeout=20)) == ["1"]
    early.join()


def test_under_gevent_a_check_must_be_a_function(program, monkeypatch):
    monkeypatch.setitem(sys.modules, "gevent.monkey", SimpleNamespace(is_module_patched=bool))
    with pytest.raises(BadInput, match="under gevent, check must be a function"):
        program.register("web", port=80, check=TcpCheck())


def test_namespaces_are_apart_and_can_be_watched_whole(peer, program):
    peer.register("orders", id="plain", port=1)
    program.register("orders", id="staged", port=2, namespace="staging")
    assert ids(program.lookup("orders")) == ["plain"]
    assert ids(program.lookup("orders", namespace="staging")) == ["staged"]
    watch = program.watch(namespace="staging")
    assert ids(next(watch)) == ["staged"]
    program.deregister("orders", "staged", namespace="staging")
    assert ids(next(watch)) == []


def test_everything_shares_one_connection_and_writes_show_at_once(peer, stack, monkeypatch):
    opened = []
    connect = socket.create_connection
    monkeypatch.setattr(socket, "create_connection", lambda *a: opened.append(a) or connect(*a))
    program = stack.enter_context(attach(http(peer), first_wait=20))
    for n in range(20):
        assert not program.lookup(f"s{n}")
        assert program.kv.get(f"k/{n}") is None
        program.register(f"s{n}", id="1", port=80)
        program.heartbeat(f"s{n}", "1")
        program.kv.put(f"k/{n}", "v")
        assert ids(program.lookup(f"s{n}")) == ["1"]
        assert program.kv.get(f"k/{n}").text == "v"
    assert len(opened) == 1


def test_keys_are_followed_by_prefix(peer, program):
    peer.kv.put_all({"app/a": "1", "app/b": "2", "other": "3"})
    assert program.kv.keys("app/") == ("app/a", "app/b")
    watch = program.kv.watch("app/")
    assert [next(watch).text, next(watch).text] == ["1", "2"]
    peer.kv.delete("app/a")
    assert next(watch).is_deleted
    assert program.kv.keys("app/") == ("app/b",)


def test_balancers_follow_traffic_rules(peer, program):
    peer.register("orders", id="old", port=1)
    peer.register("orders", id="new", port=2, tags=["v2"])
    balancer = Balancer(program, "orders")
    assert program.traffic("orders") is None
    peer.kv.put("gossamer/traffic/orders", 'canary = "v2 100%"\ntimeout = "500ms"')
    assert until(lambda: program.traffic("orders")) == peer.traffic("orders")
    for _ in range(10):
        with balancer.call() as instance:
            assert instance.id == "new"


def test_a_balancer_of_an_unknown_service_follows_no_similar_names(program):
    with pytest.raises(NoInstanceError), Balancer(program, "payments").call():
        pass
    assert list(program._replica.topics) == ["service:payments"]


def test_a_lost_registration_returns_with_its_last_status(peer, program):
    program.register("orders", id="1", port=80, ttl=1, tags=iter(["v2"]))
    program.report("orders", "1", "DOWN")
    peer.deregister("orders", "1")
    (found,) = until(lambda: peer.lookup("orders", all=True))
    assert (found.status, found.tags) == ("DOWN", ("v2",))


def test_one_renewal_finds_each_lost_instance_among_many(peer, program):
    for n in range(25):
        program.register("orders", id=f"{n:02}", port=80 + n, ttl=600)
    peer.deregister("orders", "22")
    leases = program._attachment.leases
    for each in leases.own.values():
        each.due = 0.0
    leases.wake()
    assert len(peer.wait_for("orders", 25, timeout=20)) == 25


def test_a_change_of_an_own_instance_is_kept(peer, program):
    instance = program.register("orders", id="1", port=80, ttl=1, namespace="staging")
    program.register_or_replace(instance.change(weight=5))
    peer.deregister("staging/orders", "1")
    assert until(lambda: peer.lookup("staging/orders"))[0].weight == 5


def test_frequent_changes_do_not_postpone_the_heartbeat(peer, program):
    instance = program.register("orders", id="1", port=80, ttl=600)
    leases = program._attachment.leases.own
    due = leases["orders", "1"].due
    program.register_or_replace(instance.change(weight=5))
    assert leases["orders", "1"].due <= due


@pytest.mark.parametrize("end", ["close", "drain", "leave"])
def test_instances_end_with_the_program_but_permanent_ones_stay(peer, program, end):
    program.register("orders", id="1", port=1)
    program.register("orders", id="2", port=2, permanent=True)
    getattr(program, end)()
    assert ids(peer.lookup("orders", all=True)) == ["2"]


def test_a_check_of_the_program_decides_the_status(peer, program):
    well = threading.Event()
    program.register("orders", id="1", port=80, check=well.is_set, every=0.01)
    until(lambda: [each.status for each in peer.find("orders", "1").checks] == ["critical"])
    assert peer.find("orders", "1").status == "STARTING"
    well.set()
    assert program.wait_for("orders", timeout=20)[0].checks[0].status == "passing"
    assert program.check_runs("orders", "1")[0].result == "passing"
    well.clear()
    until(lambda: peer.find("orders", "1").status == "DOWN")


@pytest.mark.parametrize("is_attached", [True, False])
def test_a_check_that_never_returned_is_reported_as_such(peer, program, stack, is_attached):
    free, calls = threading.Event(), []
    stack.callback(free.set)

    def check():
        calls.append(free.is_set())
        free.wait()

    free.set()
    owner = program if is_attached else peer
    owner.register("orders", id="1", port=80, check=check, every=0.05, timeout=0.3)
    assert peer.wait_for("orders", timeout=20)
    free.clear()
    until(lambda: "an earlier call has not returned" in peer.find("orders", "1").checks[0].output)
    assert calls.count(False) <= 1
    free.set()
    assert peer.wait_for("orders", timeout=20)


def test_the_kinds_of_checks_run_too(peer, program):
    program.register("web", port=peer.http_address[1], check=TcpCheck())
    assert program.wait_for("web", timeout=20)


class _SlowCheck(TcpCheck):
    async def run(self, target):
        await trio.sleep(2.2)


@pytest.mark.long
def test_a_late_response_counts_for_a_needed_instance(peer, program):
    before = set(threading.enumerate())
    program.register("web", id="1", port=80, check=_SlowCheck())
    assert program.wait_for("web", timeout=20)[0].checks[0].output.startswith("it is slow")
    program.deregister("web", "1")
    until(lambda: "gossamer checks" not in {t.name for t in set(threading.enumerate()) - before})


@pytest.mark.long
def test_it_moves_to_the_next_ready_peer_with_its_registrations(start, stack, nobody):
    first = start("a")
    second = start("b", join=["{}:{}".format(*first.address)])
    second.joined(20)
    early = start("c", join=[nobody])
    program = stack.enter_context(attach([http(first), http(early), http(second)], first_wait=20))
    program.register("orders", id="1", port=80)
    first.close()
    until(lambda: [each.owner for each in program.lookup("orders")] == ["b"])
    assert program.attached_to == "b"
    assert not early.knows("orders")


def test_it_keeps_its_answers_without_a_peer_and_goes_on_after_a_restart(start, peer, program):
    peer.register("payments", id="1", port=1)
    peer.kv.put("mode", "fast")
    program.register("orders", id="2", port=2)
    assert all([program.lookup("payments"), program.kv.get("mode"), program.services()])
    address = http(peer)
    peer.crash()
    until(lambda: program.lookup("payments").degraded)
    # A peer that stops may still send its own reason.
    until(lambda: "detached" in codes(program.kv.get("mode")))
    assert (ids(program.lookup("payments")), program.kv.get("mode").text) == (["1"], "fast")
    assert program.services().degraded
    again = start(http=address, bootstrap_wait=0.001)
    assert ids(again.wait_for("orders", timeout=20)) == ["2"]
    assert program.lookup("payments").to_json() == again.lookup("payments").to_json()
    assert program.kv.get("mode") is None


@pytest.fixture
def restart(start, peer, program):
    def restart(meanwhile=bool, **settings):
        address = http(peer)
        peer.crash()
        until(lambda: program.attached_to is None)
        meanwhile()
        again = start(http=address, **settings)
        program.joined(20)
        return again

    return restart


def own_topic(program):
    """Wait until the peer knows that a program renews its only instance."""
    (lease,) = program._attachment.leases.own.values()
    until(lambda: lease.seen)
    return lease


def test_it_keeps_what_a_new_peer_lacks_until_that_has_had_time(peer, program, restart):
    peer.register("payments", id="1", port=1)
    peer.kv.put_all({"a": "1", "b": "2", "gossamer/traffic/payments": 'timeout = "1s"'})
    assert all([program.lookup("payments"), program.kv.get("a"), program.kv.get("b")])
    again = restart(bootstrap_wait=600)
    found = program.lookup("payments")
    assert (ids(found), codes(found), codes(program.kv.get("a"))) == (["1"], *[["detached"]] * 2)
    assert program.traffic("payments") is not None
    program.kv.put("b", "3")
    assert (program.kv.get("b").text, codes(program.kv.get("b"))) == ("3", [])
    object.__setattr__(again.config, "bootstrap_wait", 0)
    program.kv.put("b", "4")
    found = program.lookup("payments")
    assert (ids(found), codes(found), program.kv.get("a")) == ([], [], None)
    assert program.traffic("payments") is None


def test_its_own_instance_never_leaves_its_lookup_at_a_restart(program, restart):
    program.register("orders", id="1", port=1)
    assert program.lookup("orders")
    sizes = []
    program._replica.add_waiter(lambda: sizes.append(len(program.lookup("orders"))))
    again = restart(bootstrap_wait=0.001)
    assert ids(again.lookup("orders")) == ["1"]
    assert (set(sizes), codes(program.lookup("orders"))) == ({1}, [])


@pytest.mark.parametrize("expires", [None, 600])
def test_an_override_outlives_a_restart_of_the_peer(peer, program, restart, expires):
    program.register("orders", id="1", port=1)
    lease = own_topic(program)
    before = peer.set_status("orders", "1", "OUT_OF_SERVICE", reason="swap", expires=expires)
    until(lambda: not program.lookup("orders") and lease.seen.override)
    sizes = []
    program._replica.add_waiter(lambda: sizes.append(len(program.lookup("orders"))))
    found = restart().find("orders", "1")
    assert (found.status, found.own_status, found.override.reason) == (before.status, "UP", "swap")
    assert found.override.expires_at == pytest.approx(before.override.expires_at, abs=5)
    assert set(sizes) == {0}


@pytest.mark.parametrize("reason", [None, "swap"])
def test_only_its_own_override_returns_after_a_restart_during_a_drain(
    peer, program, restart, reason
):
    program.register("orders", id="1", port=1)
    lease = own_topic(program)
    if reason:
        peer.set_status("orders", "1", "OUT_OF_SERVICE", reason=reason)
    peer.kv.put("gossamer/drains/member/a", Drain.encode("kernel"))
    until(lambda: lease.seen.override and "kernel" in lease.seen.override.reason)
    override = restart().find("orders", "1").override  # the drain has ended with the only peer
    assert (override and override.reason) == reason


@pytest.mark.parametrize("reason", [None, "swap"])
def test_only_its_own_override_returns_after_a_restart_during_maintenance(
    peer, program, restart, reason
):
    program.register("orders", id="1", port=1)
    lease = own_topic(program)
    peer.begin_maintenance("kernel")
    until(lambda: program._replica.host_in_maintenance)
    if reason:
        peer.set_status("orders", "1", "OUT_OF_SERVICE", reason=reason)
    until(lambda: lease.seen.override and bool(lease.seen.override.hides) == bool(reason))
    override = restart().find("orders", "1").override
    assert (override and override.reason) == reason


def test_a_cleared_override_does_not_return_at_a_restart(peer, program, restart):
    program.register("orders", id="1", port=1)
    own_topic(program)
    program.set_status("orders", "1", "OUT_OF_SERVICE")
    program.clear_status("orders", "1")
    assert restart().find("orders", "1").status == "UP"


def test_a_request_without_a_peer_changes_nothing(program, restart):
    def fail():
        with pytest.raises(Unreachable):
            program.deregister("orders", "1")
        with pytest.raises(Unreachable):
            program.report("orders", "1", "DOWN")

    program.register("orders", id="1", port=1)
    assert ids(restart(fail).lookup("orders")) == ["1"]


@pytest.mark.parametrize("end", ["close", "drain"])
def test_a_shared_instance_ends_with_the_last_program(peer, program, stack, end):
    other = stack.enter_context(attach(http(peer), first_wait=20))
    for each in (program, other):
        each.register("orders", id="1", port=1)
        own_topic(each)
    index = peer.index("orders")
    getattr(program, end)()
    assert peer.index("orders") == index
    getattr(other, end)()
    assert not peer.lookup("orders", all=True)


def test_a_lost_instance_returns_before_its_next_heartbeat(peer, program):
    program.register("orders", id="1", port=1, ttl=600)
    peer.deregister("orders", "1")
    assert peer.wait_for("orders", timeout=20)


def test_without_any_peer_reads_say_so(stack, nobody):
    program = stack.enter_context(attach(nobody, first_wait=600, timeout=0.05))
    found = program.lookup("orders")
    assert (ids(found), codes(found)) == ([], ["detached"])
    assert nobody in found.reasons[0].text
    assert (program.condition().joined, codes(program.condition())) == (False, ["detached"])
    with pytest.raises(Unavailable, match="not known whether"):
        program.kv.get("mode")
    with pytest.raises(Unreachable):
        program.register("orders", port=80)


def test_a_silent_peer_stops_an_event_loop_only_briefly_and_once(stack):
    silent = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
    program = stack.enter_context(attach("{}:{}".format(*silent.getsockname()), first_wait=0))
    program._attachment._first_wait = 600
    waits = []
    program._attachment.wait = lambda _, seconds: waits.append(seconds)

    async def look_up():
        return [program.lookup("orders").degraded for _ in range(3)]

    assert (trio.run(look_up), waits) == ([True] * 3, [0.25])


@pytest.mark.parametrize(
    "run", [lambda main: asyncio.run(main()), trio.run], ids=["asyncio", "trio"]
)
def test_event_loops_await_it(peer, run):
    async def is_well():
        return True

    async def main():
        async with attach(http(peer)) as program:
            await program.joined(20)
            program.register("orders", id="1", port=80, check=is_well)
            assert ids(await program.wait_for("orders", timeout=20)) == ["1"]
            with pytest.raises(WaitTimeout):
                await program.wait_for("payments", timeout=0.01)
            watch = program.watch("orders")
            await anext(watch)
            await program.drain()
            assert not await anext(watch)
            index = program.kv.index
            peer.kv.put("app/a", "1")
            assert await program.kv.changed("app/", index, timeout=20) > index
            with pytest.raises(Unavailable, match="no other peer has confirmed it"):
                await program.secure()
            await program.leave()
            assert not program.is_running

    run(main)


@pytest.mark.processes
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_process_has_its_own_connection_and_instances(peer, program):
    program.register("orders", id="parent", port=1)
    assert program.lookup("orders")
    if (child := os.fork()) == 0:
        try:
            is_fresh = not program.lookup("orders").degraded
            program.register("orders", id="child", port=2)
            is_seen = len(program.lookup("orders")) == 2
            program.close()
            os._exit(0 if is_fresh and is_seen else 1)
        finally:
            os._exit(2)
    assert os.waitpid(child, 0)[1] == 0
    program.register("orders", id="later", port=3)
    assert ids(program.lookup("orders")) == ["later", "parent"]


def test_a_failing_program_is_deregistered_at_once(start):
    peer = start()
    with suppress(ZeroDivisionError), attach(http(peer), first_wait=20) as program:
        program.register("orders", port=1)
        raise ZeroDivisionError
    assert not peer.knows("orders")
    assert [loss.why for loss in peer.info().lost_services] == ["failed"]


def test_the_oldest_name_without_a_watch_is_dropped_at_the_limit(peer, program, monkeypatch):
    monkeypatch.setattr(_replica, "TOPICS_MOST", 2)
    monkeypatch.setattr(_attach_session, "TOPICS_MOST", 2)
    for name in "abc":
        peer.register(name, port=1)
    watches = [program.watch("a")]
    assert all(program.lookup(name) for name in "abcbc")
    assert list(program._replica.topics) == ["service:a", "service:c"]
    watches.append(program.watch("c"))
    with pytest.raises(Unavailable, match="close a watch"):
        program.lookup("b")


def test_a_peer_follows_a_limited_number_of_names(program, monkeypatch):
    monkeypatch.setattr(_attach_session, "ALL_TOPICS_MOST", 1)
    assert not program.lookup("a").degraded
    with pytest.raises(Unavailable, match="too many"):
        program.lookup("b")


def test_it_works_where_the_stream_cannot_be_interrupted(start, stack, monkeypatch):
    monkeypatch.setattr(_attach_session.Wake, "interrupt", lambda _: None)  # as behind a proxy
    monkeypatch.setattr(_peer_connection, "_INTERRUPT", 0.01)
    program = stack.enter_context(attach(http(start()), first_wait=20))
    assert not program.lookup("orders").degraded
    program.register("orders", port=80)
    assert len(program.lookup("orders")) == 1


def test_it_follows_all_again_if_the_peer_has_lost_its_session(peer, program, monkeypatch):
    def expire_once(sessions):
        monkeypatch.setattr(_attach_session.Sessions, "_expire", lambda _: None)
        for session in list(sessions._paused.values()):
            sessions.end(session)

    assert not program.lookup("a").degraded
    monkeypatch.setattr(_attach_session.Sessions, "_expire", expire_once)
    program.register("a", port=1)
    assert len(program.lookup("a")) == 1


class TestTokens:
    READER, OTHER = "r" * 32, "o" * 32

    @pytest.fixture
    def file(self, tmp_path):
        return tmp_path / "tokens"

    @pytest.fixture
    def peer(self, start, file):
        self.write(file, "read kv:read:app/*")
        peer = start(http_token_file=file)
        peer.register("orders", port=1)
        peer.register("orders", port=1, namespace="staging")
        peer.kv.put_all({"app/a": "1", "secret": "2", "gossamer/traffic/own": "no rule"})
        return peer

    @pytest.fixture
    def program(self, peer, stack):
        return stack.enter_context(attach(http(peer), token=self.READER, first_wait=20))

    def write(self, file, scopes):
        file.write_text(f"[reader]\ntoken = {self.READER!r}\nscopes = {scopes.split()}\n")
        file.chmod(0o600)

    def test_a_wrong_token_is_refused(self, peer):
        with pytest.raises(AccessDenied):
            attach(http(peer), token=self.OTHER, first_wait=20)

    def test_a_token_that_may_only_register_follows_its_instance(self, peer, program, file):
        self.write(file, "register:web")
        peer.reload()
        program.register("web", port=2)
        assert own_topic(program).seen.port == 2

    def test_each_name_needs_its_scope(self, program):
        for read in (
            lambda: program.lookup("staging/orders"),
            lambda: next(program.watch(namespace="staging")),
            lambda: program.kv.get("secret"),
            lambda: program.kv.items(""),
            lambda: program.register("orders", port=2),
        ):
            with pytest.raises(AccessDenied):
                read()
        assert all([program.lookup("orders"), program.kv.get("app/a")])
        assert program.kv.keys("gossamer/traffic/") == ()

    def test_nothing_comes_after_a_scope_was_taken_away(self, peer, program, file):
        assert all([program.lookup("orders"), program.kv.get("app/a")])
        self.write(file, "read:staging/")
        peer.reload()
        peer.register("orders", port=2)
        peer.kv.put("app/a", "later")
        until(lambda: "refuses" in str(program.kv.get("app/a").reasons))
        until(lambda: "refuses" in str(program.lookup("orders").reasons))
        assert (len(program.lookup("orders")), program.kv.get("app/a").text) == (1, "1")


@pytest.mark.parametrize("wrong", [{"timeout": 0}, {"first_wait": "2"}, {"token": "a b"}])
def test_wrong_arguments_are_named(wrong, nobody):
    with pytest.raises(BadInput) as refused:
        attach(nobody, **wrong)
    assert refused.value.field in wrong


_HELPERS = {
    "flask": "import flask; helper.register(flask.Flask('a'), peer, 'a', port=1)",
    "django": (
        "from django.conf import settings; settings.configure();"
        "from django.core.wsgi import get_wsgi_application as get;"
        "helper.register(get(), peer, 'a', port=1)"
    ),
    "asgi": (
        "import asyncio, fastapi; app = fastapi.FastAPI();"
        "context = helper.lifespan(peer, 'a', port=1)(app);"
        "asyncio.new_event_loop().run_until_complete(context.__aenter__())"
    ),
}


@pytest.mark.processes
@pytest.mark.parametrize(
    "helper", [None, *(pytest.param(name, marks=pytest.mark.extras) for name in _HELPERS)]
)
def test_it_loads_neither_trio_nor_httpx_nor_the_peer(peer, helper):
    peer.register("orders", port=1)
    unwanted = {"trio", "httpx", "gossamer.gossip._core", "gossamer.gossip.replication"}
    code = (
        "import logging, sys; from gossamer.client import attach;"
        f"peer = attach({http(peer)!r}, first_wait=20); peer.choose('orders');"
        "peer.register('a', port=1, check=lambda: True);"
    )
    if helper is None:
        unwanted.add("ssl")  # web frameworks load it themselves
    else:
        code += f"import gossamer.contrib.{helper} as helper; {_HELPERS[helper]};"
    code += f"logging.getLogger('gossamer').error('a line'); print({unwanted} & set(sys.modules))"
    assert subprocess.check_output([sys.executable, "-c", code], text=True) == "set()\n"


def test_the_longest_names_can_be_followed(start):
    peer, service = start(), "s" * 642
    peer.register(service, port=80, id="i" * 1024)
    with attach(http(peer)) as attached:
        assert ids(until(lambda: attached.lookup(service))) == ["i" * 1024]
