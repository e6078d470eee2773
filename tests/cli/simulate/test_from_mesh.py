"""`gossamer simulate from-mesh`: a running mesh as a scenario, and other scenarios on it."""

from collections import Counter
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from real.command_line import gossamer

from gossamer import PeerConfig, run_in_thread
from gossamer.cli.simulate._from_mesh import _Abroad
from gossamer.cli.simulate._scenario_writer import (
    Mesh,
    Peer,
    Region,
    RoundTrip,
    Service,
    left_out,
    mesh_file,
)
from gossamer.simulations.scenario import SERVICE_LIMIT, Scenario, load_scenario, peer_zones

MINUTE = ("--set", "duration=12", "--set", "lost_at=2", "--set", "lost_for=2")


@pytest.mark.sockets
def test_a_running_mesh_becomes_a_scenario(tmp_path: Path) -> None:
    """The file has the peers, zones and instances, and `zone-loss` runs on it."""
    with ExitStack() as stack:
        seeds: list[str] = []
        for name, zone in (("a", "south"), ("b", "south"), ("c", "west.1")):
            config = PeerConfig(
                name=name, zone=zone, bind="127.0.0.1:0", http="127.0.0.1:0", join=seeds
            )
            peer = stack.enter_context(run_in_thread(config))
            seeds = seeds or [f"127.0.0.1:{peer.address[1]}"]
            peer.register('"größe".x', id=name, port=1, metadata={"note": 'a\nb"'})
        peer.register("orders", port=2, namespace="staging")
        peer.register("sick", port=3, status="DOWN")
        assert peer.wait_for('"größe".x', count=3, timeout=30)
        written = gossamer("simulate", "from-mesh", http="{}:{}".format(*peer.http_address))
    assert (written.code, written.err) == (0, "Left out: 1 service with no instance UP (sick).\n")
    file = tmp_path / "mine.toml"
    file.write_text(written.out)

    scenario = load_scenario(file)
    assert peer_zones(scenario.peers, scenario.zones) == ["south", "south", "west.1"]
    assert {each.name for each in scenario.services} == {'"größe".x', "staging.orders"}
    lost = gossamer("simulate", "zone-loss", "--mesh", str(file), *MINUTE, "--json").json()
    assert lost["peers"] == 3
    assert lost["parameters"]["zone"] == "south"


def scenario_of(directory: Path, **values: Any) -> Scenario:
    """Write a mesh as a file, and read that."""
    defaults: dict[str, Any] = {
        "profile": "lan",
        "dead": [],
        "services": [],
        "asked": ["a"],
        "round_trips": [],
    }
    file = directory / "mine.toml"
    file.write_text(mesh_file(Mesh(**{**defaults, **values})))
    return load_scenario(file)


@pytest.mark.parametrize("zones", [("", ""), ("us", "b")])
def test_other_regions_are_written_as_the_own_one_sees_them(
    tmp_path: Path, zones: tuple[str, str]
) -> None:
    """Names that a scenario cannot have are changed everywhere, and the guesses are named."""
    here = Counter(zones[:1])
    scenario = scenario_of(
        tmp_path,
        peers=[Peer("a", zones[0]), Peer("b", zones[1])],
        regions=[Region("eu", 1), Region("us", 2, 0.08, 4, routed=False), Region("all", 0)],
        services=[
            Service("orders", here, frozenset("a"), 1, ("gone", "all"), {"us": 4, "all": 1}),
            Service("remote", {}, failover=("nearest",), elsewhere={"us": 1}),
            Service("db", here, frozenset("a")),
        ],
    )
    regions = [(each.name, each.bridges, each.routed) for each in scenario.regions]
    assert regions == [("eu", 1, True), ("us", 2, False), ("region-all", 2, True)]
    assert (scenario.peers, scenario.links[0].latency.low_ms) == (2 + 6 + 3, 40)
    rules = {each.name: each.failover for each in scenario.services}
    assert rules == {"orders": ("region-all",), "remote": ("nearest",), "db": ()}
    assert {each.peers for each in scenario.callers} == {("eu",)}
    assert "the real size of us and all" in scenario.left_out
    assert load_scenario("region-loss", mesh=tmp_path / "mine.toml").parameters["region"] == "us"


def test_a_service_without_a_rule_has_one_instance_in_each_other_region() -> None:
    """Without any, a run would say that the rule `failover` does not help."""
    instances = [
        {"region": region, "owner": f"p{number}", "routed": number == 1}
        for number, region in enumerate(("eu", "us", "us"))
    ]
    client = SimpleNamespace(ask=lambda _: {"instances": instances})
    regions = [{"name": name, "bridges": [], "rtt": None} for name in ("eu", "us", "ap")]
    abroad = _Abroad(client, regions)
    assert abroad.instances("orders") == {"us": 1}
    assert abroad.describe(regions[1]).routed


def test_a_single_peer_is_a_mesh(tmp_path: Path) -> None:
    """Without zones and round trips, the file has neither."""
    service = Service("orders", {"": 2})
    scenario = scenario_of(tmp_path, peers=[Peer("a", "")], services=[service])
    assert (scenario.peers, scenario.zones) == (1, ())
    assert [each.instances for each in scenario.services] == [2]


def test_names_with_a_meaning_in_scenarios_get_another_one(tmp_path: Path) -> None:
    """The original name stands beside it as a comment, and the zones stay apart."""
    peers = [Peer(f"a{zone}", zone) for zone in ("1", "all", "zone-1", "$x", "")]
    services = [Service(name, {"1": 1}) for name in ("service-3", "$y", "x" * 61, "x" * 62)]
    scenario = scenario_of(tmp_path, peers=peers, services=services)
    names = [each.name for each in scenario.zones]
    assert names == ["zone-1-", "zone-$x", "zone-all", "zone-1", "no-zone"]
    assert len({each.name for each in scenario.services}) == 4
    assert (
        'name = "my-service-3"  # in your mesh: service-3' in (tmp_path / "mine.toml").read_text()
    )


def test_more_zones_than_a_scenario_can_have_are_left_out(tmp_path: Path) -> None:
    """The services keep all their instances."""
    peers = [Peer(f"p{number}", f"rack-{number}") for number in range(101)]
    scenario = scenario_of(tmp_path, peers=peers, services=[Service("web", {"rack-1": 2})])
    assert (scenario.peers, scenario.zones) == (101, ())
    assert scenario.services[0].instances == 2
    assert "all 101 zones" in scenario.left_out


def test_services_that_one_fault_ends_are_kept_first(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """They are kept however many instances the others have, and the rest is named."""
    monkeypatch.setattr("gossamer.cli.simulate._scenario_writer.SERVICE_LIMIT", 2)
    services = [
        Service("web", {"x": 1, "y": 1}, frozenset("ac"), 2),
        Service("one-zone", {"x": 9}, frozenset("ab"), 2),
        Service("one-host", {"x": 4, "y": 4}, frozenset("a")),
    ]
    peers = [Peer("a", "x"), Peer("b", "x"), Peer("c", "y")]
    scenario = scenario_of(tmp_path, peers=peers, services=services)
    assert {each.name for each in scenario.services} == {"one-zone", "one-host"}
    assert scenario.left_out == "1 service beyond the limit of 2, each in several zones (web)"


def test_a_fragile_service_without_room_is_named_as_such() -> None:
    """The warning says that a fault could have ended it."""
    services = [Service(f"db-{number}", {"": 1}) for number in range(SERVICE_LIMIT + 1)]
    mesh = Mesh(
        profile="lan", peers=[Peer("a", "")], dead=[], services=services, asked=[], round_trips=[]
    )
    [said] = left_out(mesh)
    assert "one fault could end" in said
    assert said.endswith("(db-1000)")


def test_a_run_on_the_mesh_says_what_was_left_out(tmp_path: Path) -> None:
    """The warning stands in the verdict, before all figures."""
    scenario_of(tmp_path, peers=[Peer("a", "x"), Peer("b", "y")], down=["db"])
    ran = gossamer("simulate", "zone-loss", "--mesh", str(tmp_path / "mine.toml"), *MINUTE)
    assert ran.out.count("\nLeft out, and so not tested: 1 service with no instance UP (db)\n")


def test_the_instances_of_one_host_stay_on_it(tmp_path: Path) -> None:
    """Spread over their zone, they would survive the crash of that host."""
    peers = [Peer("a", "x"), Peer("b", "y"), Peer("c", "y")]
    scenario_of(tmp_path, peers=peers, services=[Service("db", {"y": 2}, frozenset("c"))])
    crash = tmp_path / "crash.toml"
    crash.write_text("duration = 8\nevent = [{ at = 1, crash = 'p2' }]")
    mesh = ("--mesh", str(tmp_path / "mine.toml"), "--no-advise")
    assert gossamer("simulate", str(crash), *mesh).out.count("db: unreachable for") == 1


def test_a_large_mesh_is_a_short_file(tmp_path: Path) -> None:
    """Zones stand for their peers; a path has a line only if its latency is another one."""
    zones = ("a", "b", "c")
    peers = [Peer(f"{zone}-{number}", zone) for zone in zones for number in range(100)]
    far = {"a": 0.0005, "b": 0.02, "c": 0.08}
    scenario = scenario_of(
        tmp_path,
        peers=peers,
        dead=["d-1"],
        services=[Service("agent", Counter(peer.zone for peer in peers))],
        round_trips=[RoundTrip("a", peer.zone, far[peer.zone]) for peer in peers],
    )
    text = (tmp_path / "mine.toml").read_text()
    assert len(text.splitlines()) < 60
    assert "d-1" in text
    assert scenario.services[0].instances is None
    paths = {each.zones: each.latency.low_ms for each in scenario.network.paths}
    assert paths[("a", "a")] == paths[("c", "c")] == 0.25
    assert paths[("a", "c")] == 40


@pytest.mark.parametrize(
    ("scenario", "mesh", "said"),
    [
        (
            "partition",
            "peers = 3",
            "mine.toml:1: zone: partition needs two zones, and this mesh has",
        ),
        ("partition", "\npeers = 0", "mine.toml:2: peers: must be from 1 to"),
        (
            "events.toml",
            "peers = 3",
            "events.toml:3: event.crash: there is no zone or peer 'north'",
        ),
        ("crash", "no.toml", "no.toml: cannot be read"),
    ],
)
def test_a_mesh_that_does_not_fit_is_explained(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, scenario: str, mesh: str, said: str
) -> None:
    """The error names the file in which the mistake is."""
    monkeypatch.chdir(tmp_path)
    Path("mine.toml").write_text(mesh)
    Path("events.toml").write_text("[[event]]\nat = 1\ncrash = 'north'")
    file = mesh if mesh.endswith(".toml") else "mine.toml"
    ended = gossamer("simulate", scenario, "--mesh", file)
    assert ended.code == 2
    assert said in ended.err
