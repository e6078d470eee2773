"""`gossamer simulate from-mesh`: a running mesh as a scenario, and other scenarios on it."""

import re
import shlex
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from real.command_line import gossamer
from virtual.canned_peer import canned_peer

from gossamer import PeerConfig, run_in_thread
from gossamer.cli.common.failures import UserError
from gossamer.cli.simulate._mesh_facts import Kind, Mesh, Peer, Region, RoundTrip, Service
from gossamer.cli.simulate._scenario_writer import mesh_file
from gossamer.peers.inputs import routes
from gossamer.peers.model import Traffic, split_name
from gossamer.simulations.scenario import Layout, Scenario, load_scenario, needs_of, peer_zones
from gossamer.testing import make_instance

MINUTE = ("--set", "duration=12", "--set", "lost_at=2", "--set", "lost_for=2")


@pytest.mark.sockets
def test_a_running_mesh_becomes_a_scenario(tmp_path: Path) -> None:
    """The file has the peers, zones and instances, and `zone-loss` runs on it."""
    with ExitStack() as stack:
        seeds: list[str] = []
        for name, zone in (("a", "south"), ("b", "south"), ("c", "west.1")):
            config = PeerConfig(
                name=name,
                zone=zone,
                bind="127.0.0.1:0",
                http="127.0.0.1:0",
                join=seeds,
                protocol={"suspicion_multiplier": 12},
                data_dir=tmp_path / name if name == "b" else None,
            )
            peer = stack.enter_context(run_in_thread(config))
            seeds = seeds or [f"127.0.0.1:{peer.address[1]}"]
            peer.register('"größe".x', id=name, port=1, metadata={"note": 'a\nb"'})
        peer.register("orders", port=2, namespace="staging", ttl=600)
        peer.register("orders", port=4, namespace="staging", permanent=True, tags=["v2"])
        peer.kv.put("gossamer/traffic/staging/orders", 'timeout = 2\nretries = 0\ncanary = "v2 5%"')
        peer.register("sick", port=3, status="DOWN")
        assert peer.wait_for('"größe".x', count=3, timeout=30)
        written = gossamer("simulate", "from-mesh", http="{}:{}".format(*peer.http_address))
    assert written.code == 0
    assert "Left out: services with no instance UP (sick).\n" in written.err
    assert "share a loopback address" in written.err
    file = tmp_path / "mine.toml"
    file.write_text(written.out)

    scenario = load_scenario(file)
    assert peer_zones(scenario.peers, scenario.zones) == ["south", "south", "west.1"]
    assert {each.name for each in scenario.services} == {'"größe".x', "staging.orders"}
    assert Layout(scenario).hosts == ["a", "b", "c"]
    assert Layout(scenario).seeds == {0}
    assert (scenario.disks, scenario.workload.stored_keys) == (("b",), 1)
    assert scenario.settings == {"suspicion_multiplier": 12}
    orders = {(s.peers, s.lease, s.permanent, s.version) for s in scenario.services[:2]}
    assert orders == {(("c",), 600, False, ""), (("c",), None, True, "v2")}
    caller = scenario.callers[0]
    assert (caller.deadline, caller.retries, str(caller.canary)) == (2, 0, "v2 5%")
    lost = gossamer("simulate", "zone-loss", "--mesh", str(file), *MINUTE, "--json").json()
    assert lost["peers"] == 3
    assert lost["parameters"]["zone"] == "south"


def at(**counts):
    return {Kind(): counts}


def scenario_of(directory: Path, **values: Any) -> Scenario:
    """Write a mesh as a file, and read that."""
    defaults: dict[str, Any] = {
        "profile": "lan",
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
    here = at(a=1)
    scenario = scenario_of(
        tmp_path,
        peers=[Peer("a", zones[0]), Peer("b", zones[1])],
        regions=[Region("eu", 1), Region("us", 2, 0.08, 4, routed=False), Region("all", 0)],
        services=[
            Service("orders", here, Traffic(failover=("gone", "all")), {"us": 4, "all": 1}),
            Service("remote", {}, Traffic(failover=("nearest",)), elsewhere={"us": 1}),
            Service("db", here),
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


@pytest.mark.long
@pytest.mark.parametrize(
    ("regions", "fails_over"),
    [
        (["eu", "us"], True),
        pytest.param(["eu", "us"], False, marks=pytest.mark.outside_ci),
        pytest.param(["us", "eu"], True, marks=pytest.mark.outside_ci),
        pytest.param(["eu", "all"], True, marks=pytest.mark.outside_ci),
        pytest.param(["eu", "us", "ap"], True, marks=pytest.mark.outside_ci),
    ],
)
def test_the_suggested_rehearsal_passes_if_the_service_fails_over(
    monkeypatch, tmp_path, regions, fails_over
):
    home, *others = regions
    rule = Traffic(failover=("nearest",) if fails_over else ())
    scenario_of(
        tmp_path,
        peers=[Peer(name, "") for name in "abcd"],
        regions=[Region(home, 2), *(Region(name, 2, 0.08, 2) for name in others)],
        services=[Service("orders", at(a=1, b=1), rule, dict.fromkeys(others, 2))],
    )
    monkeypatch.chdir(tmp_path)
    (command,) = re.findall("gossamer (simulate region-loss .*)", Path("mine.toml").read_text())
    assert ("\nOK: " if fails_over else "\nFAILED: ") in gossamer(*shlex.split(command)).out


@pytest.fixture
def described(monkeypatch, tmp_path):
    """Return a function that runs `from-mesh` on a and b, which share a host, and c."""

    def describe(instances, responses=(), dead=()):
        members = [
            {"name": name, "address": f"10.0.0.{host}:7", "zone": "z", "status": "alive", "rtt": 0}
            for name, host in (("a", 1), ("b", 1), ("c", 2))
        ]
        members += [members[0] | {"name": name, "status": "dead"} for name in dead]
        base = {**make_instance().to_json(), "owner": "a", "address": "10.0.0.1"}
        defaults = {
            "/v1/info": {"name": "a", "profile": "lan"},
            "/v1/members": {"members": members},
            "/v1/distances": {"members": []},
            "/v1/regions": {"regions": []},
            "/v1/settings": UserError("The token lacks a scope."),
            "/v1/services": {"services": [{"name": "db"}]},
            "/v1/services/db": {"instances": [base | instance for instance in instances]},
        }
        canned_peer(monkeypatch, defaultdict(dict, defaults | dict(responses)))
        (tmp_path / "mine.toml").write_text(gossamer("simulate", "from-mesh").out)
        return load_scenario(tmp_path / "mine.toml")

    return describe


@pytest.mark.parametrize(
    ("instance", "member", "external"),
    [
        ({}, "a", False),
        ({"address": "10.0.0.2"}, "a", False),
        ({"address": "10.0.0.2", "permanent": True}, "c", False),
        ({"address": "10.9.9.9", "ttl": 30}, "a", True),
    ],
)
def test_an_instance_is_placed_where_a_fault_would_end_it(described, instance, member, external):
    scenario = described([instance])
    assert [(item.peers, item.external) for item in scenario.services] == [((member,), external)]
    assert ("(db)" in scenario.left_out) == (bool(instance) and not external)


@pytest.mark.parametrize(
    ("owners", "hosts", "members"), [("ac", "22", "c"), ("aa", "12", "a"), ("ac", "12", "ac")]
)
def test_a_shared_owner_or_host_stays_a_single_point_of_failure(described, owners, hosts, members):
    pairs = zip(owners, hosts, strict=True)
    scenario = described([{"owner": owner, "address": f"10.0.0.{host}"} for owner, host in pairs])
    assert [item.peers for item in scenario.services] == [(member,) for member in members]


@pytest.mark.parametrize(("hosts", "is_named"), [("88", True), ("89", False), ("11", False)])
def test_a_single_host_outside_the_mesh_is_named(described, hosts, is_named):
    scenario = described([{"address": f"10.0.0.{host}", "ttl": 30} for host in hosts])
    assert {item.host for item in scenario.services} == {"10.0.0.8" if is_named else ""}


def members_at(**places):
    members = [
        {"name": name, "address": f"{ip}:7", "zone": zone, "status": "alive", "rtt": 0}
        for name, (ip, zone) in places.items()
    ]
    return {"/v1/members": {"members": members}}


@pytest.mark.long
def test_a_zone_fails_with_the_members_without_a_zone_on_its_hosts(described, tmp_path):
    members = members_at(a=("10.0.0.1", None), b=("10.0.0.1", "east"), c=("10.0.0.2", "west"))
    scenario = described([{}], members)

    assert Layout(scenario).on_host == {"10.0.0.1": [0, 1], "10.0.0.2": [2]}
    assert "drains and prefer_zone for 1 member without a zone" in scenario.left_out
    assert "1 member has no zone; it fails with its host's" in gossamer("simulate", "from-mesh").err
    mesh = "--mesh", str(tmp_path / "mine.toml"), "--set", "zone=east", "--no-advise"
    assert "db is down for west" in gossamer("simulate", "zone-loss", *mesh).out


@pytest.mark.parametrize(
    "ips",
    [
        pytest.param(["172.17.0.2", "10.0.0.1", "10.0.0.2"], id="own address"),
        pytest.param(["10.0.0.1"] * 3, id="host in two zones"),
        pytest.param(["127.0.0.1"] * 3, id="trial on loopback"),
    ],
)
def test_a_member_whose_host_has_no_single_zone_is_named(described, ips):
    scenario = described([], members_at(a=(ips[0], None), b=(ips[1], "east"), c=(ips[2], "west")))
    assert Layout(scenario).zones == ["east", "west", "no-zone"]
    assert "so give them one (a)" in scenario.left_out


def test_external_instances_keep_their_zones(described):
    instances = [{"address": "10.0.0.9", "ttl": 30, "zone": zone} for zone in ("z", "all")]
    scenario = described(instances)
    assert [item.zone for item in scenario.services] == ["z", "zone-all"]


def test_an_inherited_zone_is_unknown(described):
    instance = {"address": "10.0.0.9", "permanent": True, "zone": "z", "zone_from": "a"}
    scenario = described([instance])
    assert scenario.services[0].zone == ""
    assert "inherited their peer's, so set zone (db)" in scenario.left_out


@pytest.mark.parametrize(("zone", "is_doubtful"), [("z", True), ("north", False)])
def test_a_zone_that_an_older_release_may_have_inherited_is_named(described, zone, is_doubtful):
    scenario = described([{"address": "10.0.0.9", "permanent": True, "zone": zone}])
    assert scenario.services[0].zone == zone
    assert ("so check zone (db)" in scenario.left_out) == is_doubtful


def test_a_lease_keeps_its_owner_and_its_host_and_gets_no_fallback(described):
    scenario = described([{"address": "10.0.0.2", "ttl": 30}])
    [service] = scenario.services
    assert (service.peers, service.fallback) == (("a",), ())
    assert Layout(scenario).place(service, 0) == 2
    assert "heartbeats" in scenario.left_out


def test_a_name_that_peers_no_longer_accept_is_changed(tmp_path):
    scenario = scenario_of(
        tmp_path, peers=[Peer("a", "")], services=[Service("👩\u200d💻", at(a=1))]
    )
    assert scenario.services[0].name == "👩💻"


def test_a_canary_is_not_read_as_a_parameter(described):
    rule = {"key": "gossamer/traffic/db", "value": 'canary = "$v2 5%"'}
    responses = {routes.kv_items("gossamer/traffic/").path: {"items": [rule]}}
    assert "canaries" in described([{"tags": ["$v2"]}], responses).left_out


def test_dead_members_are_named_and_not_simulated(described):
    scenario = described([{}, {"owner": "d"}], dead=["d"])
    assert scenario.peers == 3
    assert "dead members (d)" in scenario.left_out


def test_hosts_are_kept_and_unknowns_are_named(described):
    scenario = described([{}, {"status": "DOWN"}])
    assert Layout(scenario).on_host == {"10.0.0.1": [0, 1], "10.0.0.2": [2]}
    for gap in ("disks of members", "settings, which need", "not UP (db)"):
        assert gap in scenario.left_out


@pytest.mark.parametrize("has_default_rule", [True, False])
def test_remote_instances(described, has_default_rule):
    """A default rule covers remote-only services; without a rule one instance stands for all."""
    regions = [{"name": name, "bridges": ["a"], "rtt": 0.1, "own": True} for name in ("eu", "us")]
    responses = {"/v1/regions": {"regions": regions}}
    if has_default_rule:
        rule = {"key": "gossamer/failover/*", "value": 'failover = "nearest"'}
        responses |= {
            routes.kv_items("gossamer/failover/").path: {"items": [rule]},
            routes.services("*").target: {"services": []},
            routes.lookup("db", all=True).target: {"instances": []},
        }
    scenario = described([{"region": "us"}] * 2, responses)
    remote = scenario.services[-1]
    assert (remote.peers, remote.instances) == (("us",), 2 if has_default_rule else 1)
    assert Layout(scenario).groups["eu.bridges"] == [0]


def test_a_single_peer_is_a_mesh(tmp_path: Path) -> None:
    """Without zones and round trips, the file has neither."""
    service = Service("orders", at(a=2))
    scenario = scenario_of(tmp_path, peers=[Peer("a", "")], services=[service])
    assert (scenario.peers, scenario.zones) == (1, ())
    assert [each.instances for each in scenario.services] == [2]


def test_names_with_a_meaning_in_scenarios_get_another_one(tmp_path: Path) -> None:
    """The original name stands beside it as a comment, and the zones stay apart."""
    peers = [Peer(zone or "a", zone, zone) for zone in ("1", "all", "zone-1", "$x", "")]
    services = [Service(name, at(all=1)) for name in ("service-3", "$y", "x" * 61, "x" * 62)]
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
    scenario = scenario_of(tmp_path, peers=peers, services=[Service("web", at(p1=2))])
    assert (scenario.peers, scenario.zones) == (101, ())
    assert scenario.services[0].instances == 2
    assert "all 101 zones" in scenario.left_out


def test_services_that_one_fault_ends_are_kept_first(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """They are kept however many instances the others have, and the rest is named."""
    monkeypatch.setattr("gossamer.cli.simulate._scenario_writer.SERVICE_LIMIT", 2)
    services = [
        Service("web", at(a=1, c=1)),
        Service("one-zone", at(a=4, b=5)),
        Service("one-host", at(a=8)),
    ]
    peers = [Peer("a", "x"), Peer("b", "x"), Peer("c", "y")]
    scenario = scenario_of(tmp_path, peers=peers, services=services)
    assert {each.name for each in scenario.services} == {"one-zone", "one-host"}
    assert scenario.left_out == "services beyond the limit of 2 (web)"


def test_omitted_services_are_named_as_fragile_if_they_are(tmp_path, monkeypatch):
    monkeypatch.setattr("gossamer.cli.simulate._scenario_writer.SERVICE_LIMIT", 1)
    both = {"a": 1, "b": 1}
    services = [
        Service("web", at(**both)),
        Service("kept", at(a=1)),
        Service("db", at(a=2)),
        Service("one-host", {Kind(external=True, host="10.0.0.9"): both}),
        Service("one-zone", {Kind(external=True, zone="z"): both}),
    ]
    scenario = scenario_of(tmp_path, peers=[Peer("a", "x"), Peer("b", "y")], services=services)
    fragile, redundant = scenario.left_out.split("; ")
    assert "one fault could end" in fragile
    assert fragile.endswith("(db, one-host and one-zone)")
    assert redundant == "services beyond the limit of 1 (web)"


def test_a_run_on_the_mesh_says_what_was_left_out(tmp_path: Path) -> None:
    """The warning stands in the verdict, before all figures."""
    scenario_of(tmp_path, peers=[Peer("a", "x"), Peer("b", "y")], gaps={"weights": ["db"]})
    ran = gossamer("simulate", "zone-loss", "--mesh", str(tmp_path / "mine.toml"), *MINUTE)
    assert ran.out.count("\nLeft out, and so not tested: weights (db)\n")


@pytest.mark.long
def test_the_instances_of_one_host_stay_on_it(tmp_path: Path) -> None:
    """Spread over their zone, they would survive the crash of that host."""
    peers = [Peer("a", "x"), Peer("b", "y"), Peer("c", "y")]
    scenario_of(tmp_path, peers=peers, services=[Service("db", at(c=2))])
    crash = tmp_path / "crash.toml"
    crash.write_text("duration = 8\nevent = [{ at = 1, crash = 'c' }]")
    mesh = ("--mesh", str(tmp_path / "mine.toml"), "--no-advise")
    assert gossamer("simulate", str(crash), *mesh).out.count("db: unreachable for") == 1


def test_a_large_mesh_is_a_short_file(tmp_path: Path) -> None:
    """A member has one line; a path has a line only if its latency is another one."""
    zones = ("a", "b", "c")
    peers = [Peer(f"{zone}-{number}", zone) for zone in zones for number in range(100)]
    far = {"a": 0.0005, "b": 0.02, "c": 0.08}
    scenario = scenario_of(
        tmp_path,
        peers=peers,
        services=[Service("agent", at(**{peer.name: 1 for peer in peers}))],
        round_trips=[RoundTrip("a", peer.zone, far[peer.zone]) for peer in peers],
    )
    text = (tmp_path / "mine.toml").read_text()
    assert len(text.splitlines()) < len(peers) + 60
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


@pytest.mark.long
@pytest.mark.processes
def test_the_zone_at_the_end_of_a_chain_is_found_from_the_tags_of_a_running_mesh(tmp_path):
    zones = {"a1": "a", "b1": "b", "c1": "c", "c2": "c"}
    with ExitStack() as stack:
        seeds = []
        for name, zone in zones.items():
            config = PeerConfig(
                name=name, zone=zone, bind="127.0.0.1:0", http="127.0.0.1:0", join=seeds
            )
            peer = stack.enter_context(run_in_thread(config))
            seeds = seeds or [f"127.0.0.1:{peer.address[1]}"]
            peer.register("api", id=name, port=1, tags=["calls-auth", "calls-ghost"])
            peer.register("auth", id=name, port=2, tags=["calls-kafka"])
            if zone == "c":
                peer.register("kafka", id=name, port=3)
        for service, count in (("api", 4), ("auth", 4), ("kafka", 2)):
            assert peer.wait_for(service, count=count, timeout=30)
        written = gossamer("simulate", "from-mesh", http="{}:{}".format(*peer.http_address))
    assert "1 of 3 services has no tag calls-NAME" in written.err
    assert "name no service of this file (api calls 'ghost')" in written.err
    (tmp_path / "mine.toml").write_text(written.out)

    found = gossamer(
        *("simulate", "find-outages", str(tmp_path / "mine.toml")),
        *("--out", str(tmp_path / "out"), "--workers", "1"),
    )

    assert found.code == 1
    assert [line for line in found.out.splitlines() if line[:1].isdigit()] == [
        "1. kafka is down for all callers if zone c dies; auth and api fall with it"
    ]
    assert "api: it needs auth, which needs kafka" in found.out


def test_a_tag_names_a_service_in_the_namespace_of_its_caller(described, tmp_path):
    def service(*tags):
        return {"instances": [make_instance(tags=[tag]).to_json() | {"owner": "a"} for tag in tags]}

    services = {
        "db": service("v1"),
        "$cache": service("v1"),
        "staging/db": service("calls-db"),
        "shop": service("calls-db", "calls-staging/db", "calls-$cache", "calls-", "calls-sick"),
        "staging/api": service("calls-db", "calls-shop", "calls-" + "x" * 1000),
        "staging/reports": service("calls-default/db", "calls-default/shop"),
        "default/shop": service("v1"),
        "sick": {"instances": []},
    }
    responses = {"/v1/services": {"services": [{"name": name} for name in services]}}
    for name, response in services.items():
        namespace, short = split_name(name)
        responses[routes.lookup(short, namespace=namespace or None, all=True).target] = response

    scenario = described([], responses)

    assert needs_of(scenario.services) == {
        "shop": ("my-$cache", "db", "staging.db"),
        "staging.api": ("staging.db",),
        "staging.db": ("staging.db",),
        "staging.reports": ("db", "default.shop"),
    }
    assert "'staging/shop': did you mean calls-default/shop?" in scenario.left_out
    for unknown in ("shop calls ''", "shop calls 'sick'", "staging/api calls 'staging/shop'"):
        assert unknown in scenario.left_out
    # That sentence names only the first three.
    written = (tmp_path / "mine.toml").read_text()
    assert "# Left out of its needs, since this file lacks them: '', 'sick'\n" in written
    assert "since this file lacks them: 'staging/shop', 'staging/xxx" in written


def test_another_region_gets_what_its_services_need_but_may_not_export(tmp_path):
    rule = Traffic(failover=("nearest",))
    scenario = scenario_of(
        tmp_path,
        peers=[Peer("a", "")],
        regions=[Region("eu", 1), Region("us", 2)],
        services=[
            Service("api", at(a=1), rule, {"us": 2}, needs=["auth", "search"]),
            Service("auth", at(a=1), needs=["db"]),
            Service("db", at(a=1)),
            Service("search", at(a=1), rule),
            Service("batch", at(a=1), needs=["db"]),
        ],
    )
    remote = {
        service.name: service.instances for service in scenario.services if service.peers == ("us",)
    }
    assert remote == {"api": 2, "auth": 1, "db": 1}
