"""Starting a peer, and errors that prevent the start."""

import logging
import random
import socket
from pathlib import Path

import pytest
import trio
from real.ports import free_port
from trio.testing import MockClock
from virtual.whole_peers import PORT, alive, ids, open_town, schedule_by_seed, until, wall

from gossamer.gossip import Address, Gossip
from gossamer.peers import ConfigError, Conflict, PeerConfig, format_address, open_peer
from gossamer.peers.model import NameRival
from gossamer.peers.model.api import Catalog, Kind, Metric, Statistic
from gossamer.peers.runtime.peer import FRONTS
from gossamer.peers.runtime.storage import DataDirectory


@pytest.fixture(autouse=True)
def _scheduling(monkeypatch: pytest.MonkeyPatch) -> None:
    schedule_by_seed(monkeypatch, 1)


async def test_a_taken_port_is_a_bare_error_with_its_remedy(autojump_clock: MockClock) -> None:
    """Callers can catch `ConfigError`: it is not wrapped in an exception group."""
    async with open_town() as town:
        await town.start(1)
        config = PeerConfig(name="b", bind=f"10.0.0.1:{PORT}")

        with pytest.raises(ConfigError) as caught:
            async with open_peer(config, network=town.network.host("10.0.0.1"), wall=wall):
                raise AssertionError("it must not start")

        assert caught.value.field == "bind"
        assert (
            str(caught.value)
            == "port 7940 is taken on 10.0.0.1: choose another with the setting bind"
        )


@pytest.mark.sockets
@pytest.mark.parametrize("front", list(FRONTS))
async def test_each_front_names_its_taken_port(front: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        config = PeerConfig(name="a", bind="127.0.0.1:0", **{front: f"127.0.0.1:{port}"})
        with pytest.raises(ConfigError, match=f"port {port} is taken on 127.0.0.1") as caught:
            async with open_peer(config):
                raise AssertionError("it must not start")
    assert caught.value.field == front


async def test_a_port_that_nobody_asked_for_is_any_port(autojump_clock: MockClock) -> None:
    """Several programs on one host can embed peers, so without `bind` a peer takes any free port.

    A peer that others should find needs the usual port, and fails if it is taken.
    """
    async with open_town() as town:
        await town.start(1)
        config, host = PeerConfig(name="b"), town.network.host("10.0.0.1")

        async with open_peer(config, network=host, wall=wall) as peer:
            assert peer.address[1] not in {0, PORT}

        with pytest.raises(ConfigError, match="port 7940 is taken"):
            async with open_peer(config.at_usual_port(), network=host, wall=wall):
                pass


async def test_a_bind_address_of_another_host_is_refused(autojump_clock: MockClock) -> None:
    """The error for a mistyped address does not say that the port is taken."""
    async with open_town() as town:
        config = PeerConfig(name="b", bind=f"10.9.9.9:{PORT}")

        with pytest.raises(ConfigError, match="not an address of this host"):
            async with open_peer(config, network=town.network.host("10.0.0.1"), wall=wall):
                pass


async def test_a_peer_starts_before_its_seeds_resolve(
    autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    """The log says why the peer is alone. It joins within seconds after the name resolves."""
    async with open_town() as town:
        seed = await town.start(1)
        with caplog.at_level(logging.WARNING, "gossamer"):
            peer = await town.start(2, join=("seed.example:7940",))
            assert not peer.condition().joined
            await trio.sleep(3)
        assert "seed seed.example:7940 does not resolve" in caplog.text
        town.network.name("seed.example", "10.0.0.1")
        await until(lambda: alive(seed) == alive(peer) == 2, 5)
        assert peer.info().mesh == seed.info().mesh
        assert not peer.lookup("orders").degraded


async def test_an_ordered_set_starts(autojump_clock: MockClock) -> None:
    """An orchestrator starts each peer of the set when the previous one is ready.

    The set's name resolves to the ready peers.
    """
    async with open_town() as town:
        ips: list[str] = []
        peers = []
        for number in range(1, 5):
            peer = await town.start(number, join=(f"set.example:{PORT}",))
            await until(lambda peer=peer: peer.condition().joined, 11 if number == 1 else 3)  # type: ignore[misc]
            peers.append(peer)
            ips.append(f"10.0.0.{number}")
            town.network.name("set.example", *ips)
        await until(lambda: all(alive(peer) == 4 for peer in peers), 5)
        assert len({peer.info().mesh for peer in peers}) == 1


async def test_the_wait_of_the_first_of_a_mesh_can_be_set(autojump_clock: MockClock) -> None:
    """`bootstrap_wait` shortens the wait of a mesh's first peer, if no other one starts with it."""
    async with open_town() as town:
        began = trio.current_time()
        peer = await town.start(1, join=(f"10.0.0.1:{PORT}",), bootstrap_wait=0.5)
        await peer.joined()
        assert 0.4 < trio.current_time() - began < 0.6


async def test_a_restarted_peer_waits_for_those_that_knew_it(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """A restarted peer waits for the earlier mesh in its data directory, and starts no new one."""
    async with open_town() as town:
        first = await town.start(1, data_dir=tmp_path)
        assert first.condition().joined
        other = await town.start(2)
        other.register("orders", port=1)
        await until(lambda: alive(first) == 2, 5)
        mesh = first.info().mesh
        first.abort()
        await first.left()
        again = await town.start(1, data_dir=tmp_path)
        assert not again.condition().joined
        await again.joined()
        assert ids(again, "orders")
        assert again.info().mesh == mesh


async def test_a_name_service_that_hangs_does_not_hold_up_other_seeds(
    autojump_clock: MockClock,
    caplog: pytest.LogCaptureFixture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Names are resolved in parallel, each for a few seconds at most."""
    async with open_town() as town:
        host = town.network.host("10.0.0.2")
        resolve = host.resolve

        async def hang(name: str, port: int) -> list[Address]:
            if name.startswith("slow"):
                await trio.sleep_forever()
            return await resolve(name, port)

        monkeypatch.setattr(host, "resolve", hang)
        town.network.name("good.example", "10.0.0.1")
        began = trio.current_time()

        with caplog.at_level(logging.WARNING, "gossamer"):
            peer = await town.start(2, join=("slow1:1", "good.example:7940", "slow2:1"))

        assert trio.current_time() - began < 6
        assert peer.info().seeds == ("10.0.0.1:7940",)
        assert "slow1:1 does not resolve" in caplog.text


@pytest.mark.sockets
async def test_a_taken_http_port_is_a_bare_error_and_nothing_is_announced(
    autojump_clock: MockClock,
) -> None:
    """HTTP is bound before the peer contacts the mesh.

    After the error, the gossip port is free again.
    """
    async with open_town() as town:
        first = await town.start(1)
        network = town.network.host("10.0.0.2")
        with socket.socket() as taken:
            taken.bind(("127.0.0.1", 0))
            taken.listen()
            http = f"127.0.0.1:{taken.getsockname()[1]}"
            config = PeerConfig(
                name="b", bind=f"10.0.0.2:{PORT}", join=[f"10.0.0.1:{PORT}"], http=http
            )
            with pytest.raises(ConfigError, match="choose another with the setting http") as caught:
                async with open_peer(config, network=network, wall=wall):
                    raise AssertionError("it must not start")

        assert caught.value.field == "http"
        await trio.sleep(5)
        assert [member.name for member in first.members()] == ["p1"]
        await (await network.bind("10.0.0.2", PORT)).aclose()


@pytest.mark.sockets
async def test_several_addresses_serve_one_front(autojump_clock: MockClock) -> None:
    """`addresses` lists them in the given order, and `http_address` is the first."""
    async with open_town() as town:
        peer = await town.start(1, http=["127.0.0.1:0", "127.0.0.1:0"])

        assert list(peer.addresses) == ["http"]
        first, second = peer.addresses["http"]
        assert first[1] != second[1]
        assert peer.http_address == first
        info = peer.info()
        assert info.http_address == f"127.0.0.1:{first[1]}"
        assert info.addresses == {"http": (f"127.0.0.1:{first[1]}", f"127.0.0.1:{second[1]}")}
        other = await town.start(2)
        assert (other.addresses, other.http_address) == ({}, None)
        assert other.info().http_address is None


@pytest.mark.sockets
@pytest.mark.parametrize("front", ["http", "consul", "dns"])
@pytest.mark.parametrize(
    "hosts", [["::"], ["0.0.0.0", "::"], ["::", "0.0.0.0"], ["::", "127.0.0.1"]], ids=",".join
)
async def test_both_families_can_be_served_at_one_port(
    front: str, hosts: list[str], caplog: pytest.LogCaptureFixture
) -> None:
    """A front at `::` accepts IPv4 too, unless an IPv4 address has the same port."""
    port = free_port()
    at = {front: [format_address((host, port)) for host in hosts]}
    async with open_town() as town:
        peer = await town.start(1, **at, trust_network="api")
        assert peer.addresses[front] == tuple((host, port) for host in hosts)
        for host in ("127.0.0.1", "::1"):
            await (await trio.open_tcp_stream(host, port)).aclose()
        if "127.0.0.1" in hosts:
            with pytest.raises(ConnectionRefusedError):
                socket.create_connection(("127.0.0.2", port))
    assert "only IPv6" not in caplog.text


@pytest.mark.sockets
@pytest.mark.parametrize(
    ("front", "kind"),
    [
        ("http", socket.SOCK_STREAM),
        ("consul", socket.SOCK_STREAM),
        ("dns", socket.SOCK_STREAM),
        ("dns", socket.SOCK_DGRAM),
    ],
)
async def test_a_front_warns_if_another_program_has_its_port_for_ipv4(
    front: str, kind: socket.SocketKind, caplog: pytest.LogCaptureFixture
) -> None:
    with socket.socket(socket.AF_INET, kind) as other:
        other.bind(("127.0.0.1", port := free_port()))
        async with open_town() as town:
            await town.start(1, **{front: f"[::]:{port}"}, trust_network="api")
    [warning] = (each for each in caplog.records if "only IPv6" in each.message)
    assert warning.levelno == logging.WARNING
    assert warning.message.startswith(f"[::]:{port} serves only IPv6")


@pytest.mark.sockets
async def test_one_of_several_addresses_that_is_taken_ends_the_start(
    autojump_clock: MockClock,
) -> None:
    """The error names the front and the address. Ports that were already bound are free again."""
    async with open_town() as town:
        network = town.network.host("10.0.0.2")
        ports = [free_port(), free_port()]
        with socket.create_server(("127.0.0.1", ports[1])):
            config = PeerConfig(
                name="b", bind=f"10.0.0.2:{PORT}", http=[f"127.0.0.1:{port}" for port in ports]
            )
            with pytest.raises(
                ConfigError, match=f"port {ports[1]} is taken.*the setting http"
            ) as caught:
                async with open_peer(config, network=network, wall=wall):
                    raise AssertionError("it must not start")
            with socket.create_server(("127.0.0.1", ports[0])):
                pass

        assert caught.value.field == "http"


class TellsServices:
    """A custom front: it sends the names of all services to each client."""

    name = "tell"

    def __init__(self) -> None:
        self._told = 0

    async def serve(
        self, catalog: Catalog, at: Address, *, task_status: trio.TaskStatus[Address]
    ) -> None:
        async def tell(stream: trio.SocketStream) -> None:
            self._told += 1
            await stream.send_all(" ".join(each.name for each in catalog.services()).encode())

        listeners = await trio.open_tcp_listeners(at[1], host=at[0])
        task_status.started(listeners[0].socket.getsockname()[:2])
        await trio.serve_listeners(tell, listeners)

    def reload(self) -> None:
        pass  # it has no files

    def metrics(self) -> list[Metric]:
        statistic = Statistic(
            "tell_connections",
            "gossamer_tell_connections_total",
            Kind.COUNTER,
            "connections",
            "Connections that were told.",
        )
        return [Metric(statistic, self._told)]


@pytest.mark.sockets
async def test_a_front_of_another_kind_needs_one_line(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With an entry in `FRONTS`, a front is configured, bound, listed and counted like HTTP."""
    monkeypatch.setitem(FRONTS, "tell", lambda peer: TellsServices())
    async with open_town() as town:
        peer = await town.start(1, serve={"tell": "127.0.0.1:0"}, http="127.0.0.1:0")
        peer.register("orders", port=1)
        (at,) = peer.addresses["tell"]

        async with await trio.open_tcp_stream(*at) as stream:
            said = await stream.receive_some()

        assert said == b"orders"
        assert peer.info().addresses == {
            "http": (f"127.0.0.1:{peer.addresses['http'][0][1]}",),
            "tell": (f"127.0.0.1:{at[1]}",),
        }
        assert peer.statistics()["tell_connections"] == 1


async def test_a_front_that_this_version_does_not_have_is_refused(
    autojump_clock: MockClock,
) -> None:
    """The error comes before any port is bound, and lists the available fronts."""
    async with open_town() as town:
        network = town.network.host("10.0.0.1")
        config = PeerConfig(name="a", bind=f"10.0.0.1:{PORT}", serve={"ldap": "127.0.0.1:389"})
        taken = await network.bind("10.0.0.1", PORT)

        with pytest.raises(ConfigError, match=r"no front 'ldap' in this version.*dns") as caught:
            async with open_peer(config, network=network, wall=wall):
                raise AssertionError("it must not start")

        assert caught.value.field == "ldap"
        await taken.aclose()


@pytest.mark.sockets
@pytest.mark.parametrize("turns", range(12))
async def test_a_start_that_is_cancelled_ends(autojump_clock: MockClock, turns: int) -> None:
    """A start can be cancelled at any step. Nothing hangs, and the port is free again."""
    async with open_town() as town:
        network = town.network.host("10.0.0.1")
        config = PeerConfig(name="a", bind=f"10.0.0.1:{PORT}", http="127.0.0.1:0")

        async def cancel_soon(scope: trio.CancelScope) -> None:
            for _ in range(turns):
                await trio.lowlevel.checkpoint()
            scope.cancel()

        with trio.fail_after(10):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(cancel_soon, nursery.cancel_scope)
                async with open_peer(config, network=network, wall=wall):
                    await trio.Event().wait()

        await (await network.bind("10.0.0.1", PORT)).aclose()


async def test_the_epoch_grows_although_the_clock_was_set_back(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """With a data directory, each start has a higher epoch, whatever the clock says."""
    async with open_town() as town:
        config = PeerConfig(name="a", bind="10.0.0.1:0", data_dir=tmp_path)
        epochs = []
        for clock in (2_000_000.0, 1_000_000.0, 3_000_000.0):
            async with open_peer(
                config,
                network=town.network.host("10.0.0.1"),
                wall=lambda clock=clock: clock,  # type: ignore[misc]
                rng=random.Random(1),
            ) as peer:
                epochs.append(peer.info().epoch)

        assert epochs == [2_000_000_000, 2_000_000_001, 3_000_000_000]


async def test_a_data_directory_in_use_is_refused(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """A second process with the same data directory does not start, and the first one goes on."""
    async with open_town() as town:
        await town.start(1, data_dir=tmp_path)

        with pytest.raises(ConfigError, match="in use"):
            async with open_peer(
                PeerConfig(name="p1", bind="10.0.0.2:0", data_dir=tmp_path),
                network=town.network.host("10.0.0.2"),
                wall=wall,
            ):
                pass


async def test_files_are_read_before_ports_are_bound(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """Errors in files come before errors about ports.

    So you can check a file while another peer runs.
    After a failed start, the data directory is free again.
    """
    (tmp_path / "peer.json").mkdir()
    async with open_town() as town:
        network = town.network.host("10.0.0.1")
        taken = await network.bind("10.0.0.1", PORT)
        for field, settings in {
            "key_file": {"key_file": tmp_path / "none"},
            "data_dir": {"data_dir": tmp_path},
            "bind": {"data_dir": tmp_path / "new"},
        }.items():
            config = PeerConfig(name="a", bind=f"10.0.0.1:{PORT}", **settings)  # type: ignore[arg-type]
            with pytest.raises(ConfigError) as caught:
                async with open_peer(config, network=network, wall=wall):
                    raise AssertionError("it must not start")
            assert caught.value.field == field
        DataDirectory.open(tmp_path / "new", "a").close()
        await taken.aclose()


class TellsOnce(TellsServices):
    """A faulty front, which fails with its first client."""

    def metrics(self) -> list[Metric]:
        return []

    async def serve(
        self, catalog: Catalog, at: Address, *, task_status: trio.TaskStatus[Address]
    ) -> None:
        (listener,) = await trio.open_tcp_listeners(at[1], host=at[0])
        async with listener:
            task_status.started(listener.socket.getsockname()[:2])
            async with await listener.accept():
                raise LookupError("planted")


@pytest.mark.sockets
async def test_a_front_that_fails_is_found_again_where_it_was(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A failed front restarts at the same port, even if the system chose it.

    The other fronts and the mesh go on.
    """
    monkeypatch.setitem(FRONTS, "tell", lambda _: TellsOnce())
    async with open_town() as town:
        peer = await town.start(1, serve={"tell": "127.0.0.1:0"}, http="127.0.0.1:0")
        (at,) = peer.addresses["tell"]
        http = await trio.open_tcp_stream(*peer.addresses["http"][0])
        for _ in range(2):
            await (await trio.open_tcp_stream(*at)).aclose()
            await until(lambda: peer.condition().silent, 5)
            (failing,) = peer.info().failing
            assert (failing.name, failing.running) == ("tell", False)
            assert "LookupError: planted" in failing.reason
            await until(lambda: not peer.condition().silent, 5)
        async with http:
            await http.send_all(b"GET /health/live HTTP/1.1\r\nHost: localhost\r\n\r\n")
            assert b"200" in await http.receive_some()
        assert peer.is_running


@pytest.mark.sockets
async def test_an_error_of_the_core_ends_all_of_the_peer(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """The program gets the error, the log names it, and HTTP ends with the peer."""
    async with open_town() as town:
        served: list[Address] = []

        async def live() -> None:
            config = PeerConfig(name="b", bind=f"10.0.0.2:{PORT}", http="127.0.0.1:0")
            async with open_peer(config, network=town.network.host("10.0.0.2"), wall=wall) as peer:
                served.extend(peer.addresses["http"])
                monkeypatch.setattr(Gossip, "tick", _fail)
                await trio.sleep_forever()

        with pytest.raises(ExceptionGroup):
            await live()
        assert "this peer is stopping: ValueError: planted" in caplog.text
        with pytest.raises(OSError, match="connect"):
            await trio.open_tcp_stream(*served[0])


def _fail(*_: object) -> None:
    raise ValueError("planted")


async def test_two_processes_with_one_name_are_reported(
    autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    """Two peers with one name, as from a copied configuration, are reported as a conflict."""
    async with open_town() as town:
        first = await town.start(1)
        await trio.sleep(1)
        twin = await town.start(2, name="p1")

        await until(lambda: first.info().conflict or twin.info().conflict, 20)

        assert any(record.levelno == logging.ERROR for record in caplog.records)


async def test_a_peer_without_a_name_keeps_the_one_it_got(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """A peer without a name keeps its generated one if it restarts with its data directory."""
    async with open_town() as town:
        names = []
        for _ in range(2):
            config = PeerConfig(bind="10.0.0.1:0", data_dir=tmp_path)
            async with open_peer(config, network=town.network.host("10.0.0.1"), wall=wall) as peer:
                names.append(peer.name)
                assert peer.config.name == peer.name
        assert names[0] == names[1]


@pytest.mark.long
async def test_a_newcomer_learns_that_its_name_is_taken(autojump_clock: MockClock) -> None:
    """`joined` and actions raise an error. Lookups still return the records of the other peers."""
    async with open_town() as town:
        first, second = await town.start(1), await town.start(2)
        await second.joined()
        first.register("orders", port=80)
        twin = await town.start(3, name="p1")

        with pytest.raises(Conflict, match=r"name p1 is taken by a live peer at 10\.0\.0\.1:"):
            await twin.joined()
        with pytest.raises(Conflict):
            twin.register("orders", port=81)
        await until(lambda: second.info().conflict is not None, 20)

        assert [reason.code for reason in twin.lookup("orders").reasons] == ["conflict"]
        assert second.info().conflict == NameRival("p1", format_address(twin.address))
        shown = {member.name: member.conflict for member in second.members()}
        assert shown == {"p1": twin.address, "p2": None}
        assert not second.info().degraded
        assert not first.info().degraded
        twin.abort()
        await until(lambda: second.info().conflict is None, 90)
