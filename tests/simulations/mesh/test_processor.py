"""Processor time: the cost of each kind of work, and how a host's peers share its cores."""

from dataclasses import replace
from pathlib import Path

import pytest
from real.needed import outside_ci

from gossamer.simulations import Address, ConstantLatency, Mesh, simulate
from gossamer.simulations.mesh import DEFAULT_TABLE, CostError, Costs
from gossamer.simulations.scenario import load_scenario

STRANGER: Address = ("10.9.9.9", 5000)
READING = Costs(received=0.01)
TABLE = Costs(wake=3e-4, tick=1e-4, received=1e-4, sent=1e-4, change=4e-4, stream=4e-4)


@pytest.fixture
def mesh() -> Mesh:
    """Three peers on one host, each in its own mesh."""
    mesh = Mesh(1, latency=ConstantLatency(0.001))
    for number in range(3):
        mesh.add(address=("10.0.0.1", 7940 + number))
    mesh.run_for(0.5)
    return mesh


def heard(mesh: Mesh) -> list[int]:
    """Return how many datagrams each peer has read."""
    return [peer.gossip.statistics()["datagrams_received"] for peer in mesh]


def send_to_all(mesh: Mesh) -> None:
    """Send each peer a meaningless datagram, and let it arrive."""
    for peer in mesh:
        mesh.fabric.send_datagram(STRANGER, peer.address, b"nothing")
    mesh.run_for(0.001)


def test_peers_of_one_host_wait_for_its_cores(mesh: Mesh) -> None:
    """Of three peers on two cores, two read at the same time, and the third one afterwards."""
    mesh.charge(READING, cores=2)
    send_to_all(mesh)
    mesh.run_for(0.0099)
    assert heard(mesh) == [0, 0, 0]
    mesh.run_for(0.0002)
    assert heard(mesh) == [1, 1, 0]
    mesh.run_for(0.01)
    assert heard(mesh) == [1, 1, 1]
    assert mesh.processor_seconds == pytest.approx(0.03)


def test_peers_of_different_hosts_do_not_wait_for_each_other() -> None:
    """Each host has its own cores."""
    mesh = Mesh(1, latency=ConstantLatency(0.001))
    for _ in range(3):
        mesh.add()
    mesh.run_for(0.5)
    mesh.charge(READING, cores=1)
    send_to_all(mesh)
    mesh.run_for(0.0101)
    assert heard(mesh) == [1, 1, 1]


@pytest.mark.parametrize("end", ["crash", "pause"])
def test_a_process_that_stops_leaves_its_core_to_the_next(mesh: Mesh, end: str) -> None:
    """A core passes to the next running process, and skips those that ended in the queue."""
    mesh.charge(READING, cores=1)
    send_to_all(mesh)
    first, second, third = mesh
    getattr(second, end)()
    getattr(first, end)()
    mesh.run_for(0.0101)
    assert third.gossip.statistics()["datagrams_received"] == 1


def test_a_paused_process_goes_on_where_it_was(mesh: Mesh) -> None:
    """Waiting datagrams are read after the pause, and cost time then."""
    mesh.charge(READING, cores=1)
    peer = mesh["p0"]
    peer.pause()
    send_to_all(mesh)
    mesh.run_for(1.0)
    peer.resume()
    assert heard(mesh)[0] == 0
    mesh.run_for(0.0101)
    assert heard(mesh)[0] == 1


def test_what_is_sent_leaves_when_it_was_computed() -> None:
    """A change reaches others later by the time to send it and the time to read it."""
    mesh = Mesh(1, latency=ConstantLatency(0.001))
    one, other = mesh.settle(2)
    mesh.run_for(2.0)
    mesh.charge(Costs(sent=0.01, received=0.02), cores=1)
    one.publish("key", b"value")

    def is_known() -> bool:
        part = other.gossip.parts.get(one.name)
        return part is not None and "key" in part.records

    assert mesh.run_until(is_known, 1.0, 0.0001) == pytest.approx(0.031, abs=0.0002)


@outside_ci
@pytest.mark.long
def test_the_same_seed_and_table_give_the_same_digest() -> None:
    """Another cost table gives another run; a table without costs gives the run without a table."""
    plain = load_scenario("partition", {"peers": "8", "duration": "15", "hosts": "2", "cores": "1"})

    def digest(costs: Costs | None) -> str:
        return simulate(replace(plain, costs=costs)).digest

    assert digest(TABLE) == digest(TABLE)
    assert len({digest(TABLE), digest(replace(TABLE, wake=1e-3)), digest(None)}) == 3


@pytest.mark.long
def test_the_report_names_the_costs() -> None:
    """The report has the computing time of a peer, and the cost table behind it."""
    plain = load_scenario("propagate", {"peers": "4", "duration": "5", "cores": "3"})
    assert simulate(plain).processor is None
    found = simulate(replace(plain, costs=replace(TABLE, measured="in a test"))).processor
    assert found is not None
    assert (found.measured, found.cores) == ("in a test", 3)
    assert found.microseconds["wake"] == 300
    assert 0 < found.ms_per_peer_per_second < 1000


@pytest.mark.long
def test_watchers_cost_time() -> None:
    """Each change costs time for each watcher of the service."""
    costs = Costs(watcher=1e-3)
    used = []
    for watchers in ("0", "3"):
        changes = {"peers": "4", "duration": "10", "workload.watchers": watchers}
        found = simulate(replace(load_scenario("propagate", changes), costs=costs)).processor
        assert found is not None
        used.append(found.ms_per_peer_per_second)
    assert used[0] == 0 < used[1]


def test_a_table_is_read_as_it_was_written(tmp_path: Path) -> None:
    """`Costs` reads the built-in table, and the files that `bench cost` writes."""
    path = tmp_path / "costs.toml"
    path.write_text(replace(TABLE, measured="here").as_toml())
    assert Costs.read(path).as_toml() == path.read_text()
    path.write_text(replace(TABLE, measured="à Genève\N{NO-BREAK SPACE}: 2 cœurs").as_toml())
    assert Costs.read(path).measured.startswith("à Genève")
    assert Costs.read(DEFAULT_TABLE).wake > 0


ROWS = "wake = 0\ntick = 1\nreceived = 1\nsent = 1\nchange = 1\nwatcher = 1\n"


@pytest.mark.parametrize(
    ("text", "named"),
    [
        ("", "microseconds"),
        ("[", "is not TOML"),
        (f"[microseconds]\n{ROWS}", "stream must be a number"),
        (f"[microseconds]\n{ROWS}stream = -1", "stream must be a number"),
        (f"[microseconds]\n{ROWS}stream = nan", "stream must be a number"),
        (f"[microseconds]\n{ROWS}stream = 60000001", "stream must be a number"),
        (f"[microseconds]\n{ROWS}stream = true", "stream must be a number"),
        (f"[microseconds]\n{ROWS}stream = 1\nsleep = 1", "'sleep' is no cost"),
        (f"measured = 1\n[microseconds]\n{ROWS}stream = 1", "measured must be a string"),
        ("#" * 70_000, "is larger than 64 KiB"),
    ],
)
def test_a_wrong_table_is_refused_in_one_sentence(tmp_path: Path, text: str, named: str) -> None:
    path = tmp_path / "costs.toml"
    path.write_text(text)
    with pytest.raises(CostError, match=named) as refused:
        Costs.read(path)
    assert "\n" not in str(refused.value)


def test_a_minute_is_the_most_that_anything_costs(tmp_path: Path) -> None:
    path = tmp_path / "costs.toml"
    path.write_text(f"[microseconds]\n{ROWS}stream = 60000000")
    assert Costs.read(path).stream == 60
