"""`gossamer import`: it copies another registry's instances until that registry is switched off."""

import json
import signal
import subprocess
import time
from collections.abc import Iterator
from math import inf
from typing import Any

import pytest
import trio
from real.command_line import LIMIT, gossamer, spawn
from real.processes import RunningPeer, eventually, peers_in
from trio.testing import MockClock
from vendors.eureka import instance
from vendors.old_registry import ANSWERS, old_registry

from gossamer.cli.importing._consul import Answer, ConsulRegistry
from gossamer.cli.importing._eureka import (
    EurekaServers,
    ForeignRegistry,
    RegistryUnavailable,
    read_servers,
)
from gossamer.cli.importing._eureka_listing import ForeignListing, Unreadable
from gossamer.cli.importing._instance_copies import InstanceCopies
from gossamer.cli.importing._listed_instances import ForeignEntry
from gossamer.cli.importing._polling import UntimedCopies

FIRST, SECOND, FOURTH = (f"192.0.2.{number}:orders:8080" for number in (1, 2, 4))
PAYMENTS = "192.0.2.3:payments:8080"


@pytest.fixture(scope="module")
def peer(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningPeer]:
    """Yield a real peer."""
    with peers_in(tmp_path_factory.mktemp("peers")) as starter:
        yield starter.start("mesh")


def sources(peer: RunningPeer, service: str) -> dict[str, str]:
    """Return the source of each available instance."""
    found = peer.ask("GET", f"/v1/services/{service}")[1]
    return {each["id"]: each["source"] for each in found["instances"]}


def move_to(peer: RunningPeer, application: str, name: str) -> None:
    """Register an instance with the mesh, as its client does when it changes servers."""
    applications = ANSWERS[0]["apps"]["applications"]["application"]
    (own,) = [i for each in applications for i in each["instance"] if i["instanceId"] == name]
    assert peer.ask("POST", f"/eureka/apps/{application}", {"instance": own})[0] == 204


def await_copies(command: subprocess.Popen[str]) -> None:
    """Wait until the command has copied everything once."""
    assert command.stdout is not None
    assert any(json.loads(line)["event"] == "complete" for line in command.stdout)


@pytest.mark.processes
def test_a_registry_is_followed_until_it_is_switched_off(peer: RunningPeer) -> None:
    """Copies follow it until their services register here; the end lists the others.

    You can interrupt the command and start it again.
    """
    with old_registry() as old:
        options = ("--interval", "1", "--keep", "1", "--json", "--http", peer.http)
        arguments = ("import", f"eureka://user:a%20b@{old.url}", *options)
        interrupted = spawn(*arguments)
        await_copies(interrupted)
        interrupted.send_signal(signal.SIGINT)
        assert "within 120 s" in interrupted.communicate(timeout=LIMIT)[1]
        assert interrupted.returncode == 130

        command = spawn(*arguments)
        try:
            await_copies(command)
            assert sources(peer, "payments") == {PAYMENTS: "import"}
            assert sources(peer, "orders") == {FIRST: "import", SECOND: "import"}
            assert old.authorization == "Basic dXNlcjphIGI="

            # A Eureka client that changes servers first asks the new one for its registration.
            path = f"/eureka/apps/ORDERS/{FIRST}"
            assert peer.ask("PUT", f"{path}?status=UP")[0] == 404
            move_to(peer, "ORDERS", FIRST)
            assert sources(peer, "orders") == {FIRST: "http", SECOND: "import"}

            old.moment = 1
            now = {FIRST: "http", FOURTH: "import"}
            eventually(lambda: sources(peer, "orders") == now, LIMIT)
            eventually(lambda: sources(peer, "payments") == {}, LIMIT)  # out of service
            move_to(peer, "PAYMENTS", PAYMENTS)
            assert sources(peer, "payments") == {}
        finally:
            if command.poll() is None and old.moment == 0:
                command.kill()
    out, err = command.communicate(timeout=LIMIT)
    assert command.returncode == 1, err
    assert FOURTH in err
    assert FIRST not in err
    told = [json.loads(line) for line in out.splitlines()]
    assert ("withdrawn", SECOND) in [(each["event"], each["id"]) for each in told]
    # Remaining copies stay until their lease ends.
    assert sources(peer, "orders") == {FIRST: "http", FOURTH: "import"}


@pytest.mark.processes
def test_a_peer_of_the_mesh_itself_is_not_copied(peer: RunningPeer) -> None:
    """A client's list of servers may include peers during a migration; these are skipped."""
    alone = gossamer("import", f"eureka://{peer.http}", "--once", http=peer.http)
    assert (alone.code, alone.out) == (3, "")
    assert "a peer of this mesh" in alone.err
    with old_registry() as old:
        listed = f"http://{peer.http}/eureka/,http://{old.url}/eureka/"
        both = gossamer("import", listed, "--once", http=peer.http)
    assert both.code == 0, both.err
    assert old.url in both.out


def test_a_delta_says_what_has_ended() -> None:
    """An instance that is merely missing, as after a restart of the server, has not ended."""
    listing = ForeignListing()
    listing.replace(ANSWERS[0]["apps"])
    assert len(listing.take_changes().changed) == 4

    assert listing.update(ANSWERS[1]["apps/delta"])
    changes = listing.take_changes()
    assert set(changes.changed) == {("ORDERS", FOURTH), ("PAYMENTS", PAYMENTS)}
    assert set(changes.ended) == {("ORDERS", SECOND)}
    assert listing.update(ANSWERS[1]["apps/delta"])
    assert not any(listing.take_changes())

    listing.replace({"applications": {"application": []}})
    assert (listing.entries, any(listing.take_changes())) == ({}, False)
    # A client without a listing cannot use this delta.
    assert not listing.update({"applications": {"apps__hashcode": "UP_9_", "application": []}})


def test_the_other_servers_are_no_service_when_the_called_one_stops() -> None:
    """A server that stops deregisters first, and only it has the mark."""
    called = instance(1, app="EUREKA", isCoordinatingDiscoveryServer="true")
    other = instance(2, app="EUREKA")
    listing = ForeignListing()
    for listed in ([called, other], [other]):
        listing.replace({"applications": {"application": [{"instance": listed}]}})
        assert listing.servers == {"EUREKA"}


@pytest.mark.parametrize(
    "answer",
    [None, [], {"applications": 1}, {"applications": {"application": [{"instance": [{}]}]}}],
)
def test_what_is_no_registry_changes_nothing(answer: object) -> None:
    """A server at a wrong address may send anything."""
    listing = ForeignListing()
    listing.replace(ANSWERS[0]["apps"])
    with pytest.raises(Unreadable):
        listing.replace(answer)
    assert len(listing.entries) == 4


@pytest.mark.parametrize(
    "odd",
    [
        {"instanceId": "\ud800"},
        {"app": "\ud800"},
        {"leaseInfo": [1]},
        {"leaseInfo": {"registrationTimestamp": inf}},
        {"leaseInfo": {}, "lastDirtyTimestamp": "yesterday"},
    ],
)
def test_an_odd_instance_does_not_keep_the_others_away(odd: dict[str, Any]) -> None:
    """The import changes invalid values of an instance, so that the mesh can look it up."""
    listing = ForeignListing()
    instances = [{"instanceId": "one", "app": "ORDERS"}, {"instanceId": "two", "app": "B", **odd}]
    listing.replace({"applications": {"application": [{"instance": instances}]}})
    assert len(listing.entries) == 2
    assert all("".join(key).encode() for key in listing.entries)


@pytest.mark.sockets
def test_a_damaged_answer_is_none() -> None:
    """Damaged compressed data must not end the command."""
    with old_registry() as old:
        old.damages = True
        with pytest.raises(RegistryUnavailable):
            EurekaServers(read_servers([f"eureka://{old.url}"]), None).ask("apps")


@pytest.mark.sockets
@pytest.mark.parametrize("ahead", [0, -3600, 90])
def test_the_clock_of_the_other_registry_may_be_wrong(ahead: float) -> None:
    """Each response has the server's time, which the command uses for leases."""
    with old_registry() as old:
        old.ahead = ahead
        servers = EurekaServers(read_servers([f"eureka://{old.url}"]), None)
        servers.ask("apps")
    assert servers.ahead == pytest.approx(ahead, abs=2)
    assert servers.now() == pytest.approx(time.time() + ahead, abs=2)


def entry(registered: int, changed: str | None = None) -> ForeignEntry:
    """Return an instance that registered with the other registry at this Unix time.

    `changed` is the timestamp from its client.
    """
    document = {} if changed is None else {"lastDirtyTimestamp": changed}
    return ForeignEntry(("ORDERS", "one"), "UP", 1000 * registered, document)


OWN = {"source": "http", "registered_at": "1970-01-01T00:01:40.000Z"}
COPY = {"source": "import"}
DAYS = 3 * 86_400


def test_a_service_that_moves_to_the_mesh_and_back_is_never_lost() -> None:
    """A service's own registration wins; its lease is renewed only if it has since gone back."""
    copies = InstanceCopies()
    assert copies.decide_step(entry(50), None, 0) == "copy"
    copies.copied["ORDERS", "one"] = 0
    assert copies.decide_step(entry(50), COPY, 30) == "copy"
    assert copies.decide_step(entry(50), OWN, 60) == "leave"
    assert copies.decide_step(entry(110), OWN, 90) == "renew"
    assert copies.decide_step(entry(110), None, 120) == "copy"


@pytest.mark.parametrize("shown", [OWN, COPY])
def test_what_has_ended_in_the_mesh_comes_back_only_when_it_registers_anew(
    shown: dict[str, Any],
) -> None:
    """A server in self-preservation lists ended instances as long as it runs."""
    copies = InstanceCopies()
    if shown is COPY:
        copies.copied["ORDERS", "one"] = 0
    copies.decide_step(entry(50), shown, 0)
    for now in (30, 250, DAYS):
        assert copies.decide_step(entry(50), None, now) == "leave"
        copies.forget({entry(50).key: entry(50)}, now)
    assert copies.decide_step(entry(DAYS), None, DAYS) == "copy"


def test_a_server_that_takes_over_does_not_bring_back_what_has_ended() -> None:
    """The server shows new registration times, but the clients' own timestamps are old."""
    copies = InstanceCopies()
    copies.decide_step(entry(50, "49"), OWN, 0)
    assert copies.decide_step(entry(50, "49"), None, 30) == "leave"
    assert copies.decide_step(entry(51, "49"), None, 60) == "leave"  # replicated a second later
    copies.life += 1
    assert copies.decide_step(entry(400, "49"), None, 90) == "leave"
    assert copies.decide_step(entry(500, "499"), None, 120) == "copy"


def test_what_ended_before_the_command_began_stays_ended() -> None:
    """The peer remembers the end; the other registry's clock is a minute slow."""
    copies = InstanceCopies()
    copies.ahead = -60
    copies.note_ends([(("ORDERS", "one"), "1970-01-01T00:10:00.000Z")])
    assert copies.decide_step(entry(530), None, 0) == "leave"
    assert copies.decide_step(entry(550), None, 30) == "copy"


def test_who_is_in_both_registries_lives_by_the_newer_word() -> None:
    """At first, only the times show which registry its client uses."""
    assert InstanceCopies().decide_step(entry(50), OWN, 0) == "leave"
    assert InstanceCopies().decide_step(entry(150), OWN, 0) == "renew"


def test_copies_that_a_restart_has_lost_come_back() -> None:
    """A peer without a data directory lost the copies; they were never deregistered."""
    copies = InstanceCopies()
    copies.copied["ORDERS", "one"] = 0
    copies.start_anew()
    assert copies.decide_step(entry(50), None, 10) == "copy"


def test_a_restart_during_a_look_ends_nothing() -> None:
    """The command notices the restart in its next round; earlier ends remain valid."""
    copies = InstanceCopies()
    copies.copied["ORDERS", "one"] = 0
    assert copies.decide_step(entry(50), None, 10) == "leave"
    copies.start_anew()
    assert copies.decide_step(entry(50), None, 15) == "copy"
    copies.copied["ORDERS", "one"] = 15
    assert copies.decide_step(entry(50), None, 20) == "leave"
    copies.confirm()
    copies.start_anew()
    assert copies.decide_step(entry(50), None, 30) == "leave"


class Eureka:
    """A Eureka registry at one moment, with leases in the form of a real one."""

    url = "http://192.0.2.1:8761/eureka"
    ahead = 0.0
    is_peer = False

    def __init__(self) -> None:
        self.time = 10_000
        self.leases: dict[str, dict[str, int]] = {}
        self.cached = self.listing()
        self.asked: list[str] = []

    def now(self) -> float:
        return self.time

    def register(self, name: str, duration: int = 90, interval: int = 30) -> None:
        moment = 1000 * self.time
        self.leases[name] = {
            "renewalIntervalInSecs": interval,
            "durationInSecs": duration,
            "registrationTimestamp": moment,
            "lastRenewalTimestamp": moment,
        }
        self.cached = self.listing()

    def beat(self, name: str) -> None:
        lease = self.leases[name]
        lease["lastRenewalTimestamp"] = 1000 * (self.time + lease["durationInSecs"])

    def show(self, name: str) -> dict[str, Any]:
        return {"instanceId": name, "app": "SHOP", "leaseInfo": dict(self.leases[name])}

    def listing(self) -> dict[str, Any]:
        shown = [self.show(name) for name in self.leases]
        known = {"apps__hashcode": f"UP_{len(shown)}_", "application": [{"instance": shown}]}
        return {"applications": known}

    def ask(self, path: str) -> Any:
        self.asked.append(path)
        name = path.removeprefix("apps/SHOP/")
        return {"instance": self.show(name)} if name in self.leases else self.cached


async def test_an_instance_is_silent_when_its_lease_is_not_renewed(
    autojump_clock: MockClock,
) -> None:
    """Full listings are minutes old, so the command checks each doubtful instance by itself."""
    eureka = Eureka()
    registry = ForeignRegistry(eureka, patience=900)  # type: ignore[arg-type]
    for name, duration, interval in (
        ("quick", 30, 10),
        ("slow", 600, 200),
        ("late", 30, 200),  # as if only its interval had been changed
        ("gone", 30, 10),
    ):
        eureka.register(name, duration, interval)
    for moment in range(10, 301, 10):
        eureka.time = 10_000 + moment
        eureka.beat("quick")
        if moment == 200:
            eureka.beat("slow")
            eureka.beat("late")
    await registry.fetch_all()
    await registry.weigh()
    assert registry.listing.silent == registry.listing.dead == {("SHOP", "gone")}
    assert "apps/SHOP/slow" not in eureka.asked

    eureka.beat("gone")  # its network is back
    await trio.sleep(31)
    await registry.weigh()
    assert registry.listing.silent == set()


async def test_a_registry_that_hears_nobody_may_be_cut_off(autojump_clock: MockClock) -> None:
    """If no instance renews its lease, no more are copied; copies stay for the configured time."""
    eureka = Eureka()
    registry = ForeignRegistry(eureka, patience=900)  # type: ignore[arg-type]
    eureka.register("one")
    eureka.register("two")
    await registry.fetch_all()
    eureka.time += 600
    await registry.weigh()
    assert (len(registry.listing.silent), len(registry.listing.dead)) == (2, 0)
    eureka.time += 600
    await trio.sleep(31)
    await registry.weigh()
    assert len(registry.listing.dead) == 2


def test_addresses_are_taken_as_clients_of_eureka_have_them() -> None:
    """Several servers, a path, TLS and a password are accepted; the password is never displayed."""
    listed = read_servers(
        ["eureka://10.0.0.5:8761,10.0.0.6:8761", "https://user:p%40ss@one.example/eureka/"]
    )
    assert [each.url for each in listed] == [
        "http://10.0.0.5:8761/eureka",
        "http://10.0.0.6:8761/eureka",
        "https://one.example/eureka",
    ]
    assert listed[2].credentials == "user:p@ss"


@pytest.mark.parametrize(
    ("address", "said"),
    [
        ("eureka://10.0.0.5", "has no port"),
        ("zookeeper://10.0.0.5:2181", "not the address of a Eureka server"),
        ("consul://user:secret@10.0.0.5:8500", "not the address of a Consul agent"),
        ("eureka://10.0.0.5:port", "not an address"),
        ("http://user:secret@10.0.0.5/eureka?a=b", "more than an address"),
    ],
)
def test_other_addresses_are_refused(address: str, said: str) -> None:
    """The error shows the address without its password."""
    refused = gossamer("import", address)
    assert (refused.code, refused.out) == (2, "")
    assert said in refused.err
    assert "secret" not in refused.err


async def test_a_peer_of_another_mesh_lists_nobody_who_is_silent(
    autojump_clock: MockClock,
) -> None:
    """Heartbeats do not spread in a mesh, so the lease times of a peer may be old."""
    eureka = Eureka()
    eureka.is_peer = True
    eureka.register("one")
    registry = ForeignRegistry(eureka, patience=900)  # type: ignore[arg-type]
    await registry.fetch_all()
    eureka.time += 6000
    await registry.weigh()
    assert registry.listing.silent == set()


def test_consul_brings_back_only_what_it_reports_anew() -> None:
    """Consul may list and check an instance that has moved to the mesh and ended there."""

    def listed(registered: int) -> ForeignEntry:
        return ForeignEntry(("orders", "one"), "UP", registered, {})

    copies = UntimedCopies()
    assert copies.decide_step(listed(5), None, 0) == "copy"
    assert copies.decide_step(listed(5), COPY, 30) == "copy"
    assert copies.decide_step(listed(7), OWN, 60) == "leave"
    assert copies.decide_step(listed(7), None, 90) == "leave"
    assert copies.decide_step(listed(9), None, 120) == "copy"


class Consul:
    """The agents of a Consul cluster at one moment, with a node for each instance of `shop`."""

    url = "consul://192.0.2.1:8500"

    def __init__(self, *nodes: str) -> None:
        self.index = 10
        self.nodes = nodes

    async def ask(self, path: str, **_: object) -> Answer:
        services = [
            {"Node": each, "Address": "192.0.2.1", "ServiceID": each, "ServiceName": "shop"}
            | {"ServicePort": 80, "ModifyIndex": 5}
            for each in self.nodes
        ]
        answers = {
            "catalog/nodes": [],
            "catalog/services": {"consul": [], "shop": []} if self.nodes else {},
            "catalog/service/shop": services,
            "health/state/any": [],
        }
        return Answer(self.index, answers[path])


@pytest.mark.long
async def test_a_lower_index_of_consul_ends_nothing() -> None:
    """After a restart, or at another agent, instances may only be missing."""
    consul = Consul("one", "two", "three")
    registry = ConsulRegistry(consul, [])  # type: ignore[arg-type]
    await registry.fetch_all()
    registry.listing.take_changes()
    consul.index, consul.nodes = 4, ("two", "three")
    await registry.fetch()
    assert not registry.listing.take_changes().ended
    consul.index, consul.nodes = 5, ("three",)
    await registry.fetch()
    assert set(registry.listing.take_changes().ended) == {("shop", "two@192.0.2.1")}
    consul.index, consul.nodes = 6, ()  # as for a token that has lost its rights
    with pytest.raises(RegistryUnavailable, match="CONSUL_HTTP_TOKEN"):
        await registry.fetch()
    assert not registry.listing.take_changes().ended
