"""A service that vanishes without being deregistered is reported, in the same way everywhere."""

import pytest
import trio
from prometheus_client.openmetrics.parser import text_string_to_metric_families
from real.needed import outside_ci
from virtual.http_wire import serve_lab
from virtual.whole_peers import alive, all_see, open_town, until, vanish

from gossamer.peers import Registration
from gossamer.peers.fronts.prometheus import _services
from gossamer.peers.model import is_failure
from gossamer.peers.runtime.peer import http_front
from gossamer.peers.state.registry.losses import _lost_services


def lost(peer):
    return {service.service: service.why for service in peer.info().lost_services}


@pytest.fixture(autouse=True)
def _no_threads(monkeypatch):
    async def run_here(function, *arguments, **_):
        return function(*arguments)

    monkeypatch.setattr(trio.to_thread, "run_sync", run_here)


async def series(lab, status):
    reply = await lab.connect().ask("GET", "/metrics", accept="application/openmetrics-text")
    return {
        sample.labels["service"]: sample.value
        for family in text_string_to_metric_families(reply.body.decode())
        for sample in family.samples
        if sample.name == "gossamer_service_instances" and sample.labels["status"] == status
    }


@pytest.mark.long
async def test_a_loss_lasts_until_return_acceptance_or_expiry(autojump_clock, monkeypatch):
    monkeypatch.setattr(_lost_services, "REPORT_FOR", 20)
    async with open_town() as town:
        a, b, c = await town.start_many(3)
        for name in ("db", "mail", "retired", "web"):
            c.register_or_replace(Registration(service=name, id="1", port=80, source="http"))
        c.register("job", port=80)
        b.register("web", id="2", port=80)
        b.register("cart", id="1", port=80, ttl=2)
        await until(lambda: all_see([a, b], "web", "1", "2"), 5)
        c.deregister("retired", "1")
        await c.leave()
        await trio.sleep(3)
        assert lost(a) == lost(b) == {"db": "peer-left", "mail": "peer-left", "cart": "lease-over"}
        b.register("cart", port=80)
        async with serve_lab(http_front(a).server(a)) as lab:
            assert (await lab.connect().ask("POST", "/v1/services/mail/accept-loss")).status == 200
            await until(lambda: [*lost(a)] == [*lost(b)] == ["db"], 1)
            [problem] = (await lab.connect().get("/v1/overview")).json["problems"]
            assert (problem["level"], problem["title"]) == ("critical", "db is lost")
            assert await series(lab, "UP") == {"db": 0, "web": 1, "cart": 1}
            monkeypatch.setattr(_services, "MAX_SERVICES", 1)
            assert await series(lab, "UP") == {"db": 0}
        await until(lambda: not lost(a), 20)


@pytest.mark.long
async def test_a_service_behind_a_partition_is_not_available(autojump_clock):
    async with open_town() as town:
        a, b, c, _ = await town.start_many(4)
        c.register('d"b', id="1", port=80)
        await until(lambda: all_see([a, b], 'd"b', "1"), 5)
        town._mesh.cut([0, 1], [2, 3])
        await until(lambda: a.info().unreachable_services and b.info().unreachable_services, 60)
        async with serve_lab(http_front(a).server(a)) as lab:
            assert await series(lab, "UP") == {'d"b': 0}
            assert await series(lab, "UNVERIFIED") == {'d"b': 1}
        a.accept_loss()
        await until(lambda: all_see([a, b], 'd"b'), 5)
        assert lost(a) == lost(b) == {}


@pytest.mark.long
async def test_callers_see_only_services_that_they_may_read(autojump_clock, tmp_path):
    (tokens := tmp_path / "tokens.toml").touch(0o600)
    tokens.write_text('[anonymous]\nscopes = ["read"]')
    async with open_town() as town:
        peer = await town.start(1, http_token_file=tokens)
        peer.register("open", port=80, ttl=1)
        peer.register("hidden", namespace="red", port=80, ttl=1)
        peer.register("hidden", namespace="blue", port=80)
        await until(lambda: len(lost(peer)) == 2, 5)
        async with serve_lab(http_front(peer).server(peer)) as lab:
            for path in ("/metrics", "/v1/info", "/v1/overview"):
                body = (await lab.connect().get(path)).body
                assert (b'"open"' in body, b"hidden" in body) == (True, False)


@pytest.mark.long
async def test_a_service_deregistered_during_a_restart_is_not_lost(autojump_clock, tmp_path):
    async with open_town() as town:
        a, b = await town.start(1), await town.start(2, data_dir=tmp_path)
        a.register("job", id="1", port=80, ttl=5)
        await until(lambda: all_see([b], "job", "1"), 5)
        await b.leave()
        a.deregister("job", "1")
        await a.leave()
        a, b = await town.start(1), await town.start(2, data_dir=tmp_path)
        await until(lambda: b.info().joined and not b.knows("job"), 60)
        assert lost(b) == {}


@pytest.mark.long
@pytest.mark.parametrize("has_disk", [pytest.param(False, marks=outside_ci), True])
async def test_a_peer_that_was_down_learns_of_a_loss(autojump_clock, tmp_path, has_disk):
    settings = {"data_dir": tmp_path} if has_disk else {}
    async with open_town() as town:
        a, b = await town.start(1), await town.start(2, **settings)
        for name in ("db", "mail", "job"):
            a.register(name, id="1", port=80, ttl=3)
        await until(lambda: all_see([b], "job", "1"), 2)
        await b.leave()
        await until(lambda: len(lost(a)) == 3, 10)
        b = await town.start(2, **settings)
        await until(lambda: lost(b) == lost(a), 10)

        # The report for b is outdated when c starts.
        a.accept_loss("mail")
        a.register("job", id="1", port=80)
        await until(lambda: [*lost(b)] == ["db"], 2)
        a.deregister("job", "1")
        await trio.sleep(3)
        c = await town.start(3)
        await trio.sleep(3)
        assert lost(a) == lost(b) == lost(c) == {"db": "lease-over"}


async def test_a_failure_is_a_loss_and_shows_in_the_history(autojump_clock):
    async with open_town() as town:
        a, b = await town.start_many(2)
        b.register("db", id="1", port=80)
        await until(lambda: a.knows("db"), 5)
        async with serve_lab(http_front(b).server(b)) as lab:
            await lab.connect().ask("DELETE", "/v1/services/db/instances/1?failed=true")
        await until(lambda: lost(a) == lost(b) == {"db": "failed"}, 1)
        [*_, end] = a.events(service="db")
        assert (end.why, end.text) == ("failed", "1 of db has failed, and was removed")


async def test_an_edited_instance_is_lost_with_its_process(autojump_clock):
    async with open_town() as town:
        a, b = await town.start_many(2)
        b.register("db", id="1", port=80)
        await until(lambda: a.knows("db"), 5)
        a.register_or_replace(a.find("db", "1").change(weight=2))
        b.abort()
        await until(lambda: lost(a) == {"db": "peer-died"}, 30)


@pytest.mark.long
@pytest.mark.parametrize("cut_off", [0, pytest.param(4, marks=outside_ci)])
@pytest.mark.parametrize("failed", [False, pytest.param(True, marks=outside_ci)])
async def test_peers_agree_on_an_end_that_one_has_missed(autojump_clock, cut_off, failed):
    """The first three peers publish the losses, and the fifth does not."""
    async with open_town() as town:
        *peers, owner = await town.start_many(6)
        owner.register("db", id="1", port=80)
        await until(lambda: all_see(peers, "db", "1"), 5)
        town._mesh.cut([cut_off])
        owner.deregister("db", "1", failed=failed)
        await owner.leave()
        await trio.sleep(15)
        assert peers[1].info().deregistered_services == (() if failed else ("db",))
        town._mesh.heal()
        await until(lambda: not peers[cut_off].knows("db"), 1000)
        await trio.sleep(10)
        peers.append(await town.start(7))
        await trio.sleep(5)
        assert [lost(peer) for peer in peers] == [{"db": "failed"} if failed else {}] * 6
        assert peers[1].info().deregistered_services == ()


@pytest.mark.long
async def test_a_restart_keeps_all_losses(autojump_clock, tmp_path):
    async with open_town() as town:
        a, b = await town.start(1, data_dir=tmp_path), await town.start(2)
        for number in range(2500):
            a.register(f"service-{number}", port=80, ttl=2)
        await until(lambda: not a.knows("service-2499"), 10)
        await trio.sleep(3)
        await b.leave()
        b = await town.start(2)
        await trio.sleep(3)
        assert len(lost(b)) == 2500

        a.abort()
        await b.leave()
        a, b = await town.start(1, data_dir=tmp_path), await town.start(2)
        await trio.sleep(10)
        assert len(lost(a)) == len(lost(b)) == 2500


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (ValueError(), True),
        (SystemExit(1), True),
        (SystemExit("no database"), True),
        (ExceptionGroup("", [OSError()]), True),
        (SystemExit(0), False),
        (SystemExit(), False),
        (SystemExit(143), False),
        (KeyboardInterrupt(), False),
        (None, False),
    ],
)
def test_which_exceptions_are_failures(error, expected):
    assert is_failure(error) is expected


@pytest.mark.long
async def test_all_learn_of_a_failure_that_only_its_owner_has_seen(autojump_clock):
    async with open_town() as town:
        *others, owner = await town.start_many(4)
        await trio.sleep(61)
        with owner._life.acting() as now:
            owner._registry.register(Registration(service="db", id="1", port=80), now)
            owner._registry.deregister("db", "1", now, failed=True)
        await until(lambda: all(lost(peer) == {"db": "failed"} for peer in others), 5)


async def test_the_record_of_a_dead_predecessor_is_no_cause(autojump_clock):
    async with open_town() as town:
        a, b = await town.start_many(2)
        b.register("db", id="1", port=80)
        await until(lambda: a.knows("db"), 5)
        b.abort()
        await until(lambda: lost(a), 30)
        c = await town.start(3)
        c.register("db", id="1", port=80)
        await until(lambda: a.knows("db"), 5)
        c._withdraw("db", "1")  # as a deregistration does at a peer that lacks the old record
        await until(lambda: not a.knows("db"), 5)
        assert lost(a) == {}


async def start_two_instances(town, **fields):
    """Return the peers that stay, of which the first owns `good`, and the owner of `bad`."""
    *peers, owner = await town.start_many(4)
    await trio.sleep(15)  # until none is catching up
    peers[0].register("db", id="good", port=80)
    owner.register_or_replace(
        Registration(service="db", id="bad", port=81, source="http", **fields)
    )
    await until(lambda: all_see(peers, "db", "bad", "good"), 5)
    return peers, owner


@pytest.mark.long
@pytest.mark.parametrize("fails_first", [False, True])
@pytest.mark.parametrize(
    ("end", "fields", "why"),
    [
        ("power cut", {}, "peer-died"),
        ("kill", {"ttl": 8}, "lease-over"),
        ("leave", {}, "peer-left"),
    ],
)
async def test_the_order_of_two_ends_does_not_decide(autojump_clock, end, fields, why, fails_first):
    async with open_town() as town:
        peers, owner = await start_two_instances(town, **fields)
        if not fails_first:
            peers[0].deregister("db", "good")
        match end:
            case "power cut":
                vanish(town.network, owner)
            case "kill":
                owner.abort()
            case "leave":
                await owner.leave()
        await until(lambda: all(len(p.lookup("db", all=True)) == fails_first for p in peers), 60)
        if fails_first:
            peers[0].deregister("db", "good")
        await trio.sleep(3)
        assert [lost(peer) for peer in peers] == [{"db": why}] * 3


@pytest.mark.long
@pytest.mark.parametrize("pause", [0, 2])
async def test_a_failure_counts_while_all_peers_catch_up_after_a_heal(autojump_clock, pause):
    async with open_town() as town:
        peers = await town.start_many(3)
        town._mesh.cut([2])
        await until(lambda: alive(peers[0]) == 2, 60)
        await trio.sleep(15)
        town._mesh.heal()
        await until(lambda: all(alive(peer) == 3 for peer in peers), 60)
        peers[0].register("db", id="good", port=80)
        peers[2].register("db", id="bad", port=81, ttl=1)
        await until(lambda: all_see(peers, "db", "bad", "good"), 1)
        await until(lambda: all_see(peers, "db", "good"), 2)
        await trio.sleep(pause)
        peers[0].deregister("db", "good")
        await trio.sleep(5)
        assert [lost(peer) for peer in peers] == [{"db": "lease-over"}] * 3


@pytest.mark.long
@pytest.mark.parametrize("cut_for", [3, 15, 40])
async def test_an_owner_that_missed_the_replacement_of_its_instance_reports_no_loss(
    autojump_clock, cut_for
):
    async with open_town() as town:
        peers, owner = await start_two_instances(town, ttl=2)
        await until(lambda: all_see([*peers, owner], "db", "good"), 5)
        town._mesh.cut([3])
        peers[0].deregister("db", "good")
        await trio.sleep(1)
        peers[1].register("db", id="new", port=82)
        await trio.sleep(1)
        peers[1].deregister("db", "new")
        await trio.sleep(cut_for - 2)
        town._mesh.heal()
        await trio.sleep(15)
        assert [lost(peer) for peer in (*peers, owner)] == [{}] * 4


@pytest.mark.long
@pytest.mark.parametrize("heals_first", [False, True])
async def test_deregistrations_on_both_sides_of_a_partition_are_no_loss(
    autojump_clock, heals_first
):
    async with open_town() as town:
        peers, owner = await start_two_instances(town)
        town._mesh.cut([3])
        owner.deregister("db", "bad")
        await until(lambda: all_see(peers, "db", "good"), 60)
        if heals_first:
            town._mesh.heal()
            await trio.sleep(10)
        peers[0].deregister("db", "good")
        await trio.sleep(3)
        town._mesh.heal()
        await trio.sleep(15)
        assert [lost(peer) for peer in (*peers, owner)] == [{}] * 4


@pytest.mark.long
@pytest.mark.parametrize("editor", [None, 0, 1])
async def test_a_lease_that_got_only_edits_logs_that_cause(autojump_clock, caplog, editor):
    caplog.set_level("INFO", "gossamer")
    async with open_town() as town:
        peers = await town.start_many(2)
        peers[0].register("web", id="1", port=80, ttl=5)
        for second in range(20):
            await trio.sleep(1)
            for instance in () if editor is None else peers[editor].lookup("web"):
                peers[editor].register_or_replace(instance.change(metadata={"load": str(second)}))
    [line] = [message for message in caplog.messages if "has expired" in message]
    assert ("an edit renews no lease" in line) == (editor is not None)


@pytest.mark.long
@pytest.mark.parametrize("acceptor", range(3))
async def test_a_joiner_does_not_apply_an_acceptance_to_the_next_loss(autojump_clock, acceptor):
    """It reads the reports and the acceptance in any order."""
    async with open_town() as town:
        peers = await town.start_many(3)
        peers[acceptor].accept_loss("db")
        await trio.sleep(1)
        peers[0].register("db", id="1", port=80, ttl=1)
        await until(lambda: all(lost(peer) for peer in peers), 5)
        await trio.sleep(3)
        peers.append(await town.start(4))
        await trio.sleep(5)
        assert [lost(peer) for peer in peers] == [{"db": "lease-over"}] * 4
