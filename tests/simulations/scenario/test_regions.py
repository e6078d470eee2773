"""Regions, their links and the rule `failover` in the files of scenarios."""

from pathlib import Path

import pytest

from gossamer.simulations import simulate
from gossamer.simulations.scenario import (
    CrashAction,
    CutAction,
    Scenario,
    ScenarioError,
    StopAction,
    load_scenario,
    region_groups,
)

TWO = 'region = [{ name = "eu" }, { name = "us" }]\n'


def read(directory: Path, text: str) -> Scenario:
    file = directory / "mine.toml"
    file.write_text(text)
    return load_scenario(file)


def test_bridges_are_spread_over_the_zones_of_their_region(tmp_path: Path) -> None:
    """Zones go to their regions in any order of the file; the loss of one leaves a bridge."""
    scenario = read(
        tmp_path,
        """peers = 12
        region = [{ name = "us", bridges = 1 }, { name = "eu", bridges = 3 }]
        zone = [{ name = "a", region = "eu" }, { name = "b", region = "eu" }]""",
    )
    groups = region_groups(scenario.peers, scenario.zones, scenario.regions)
    assert {word: list(peers) for word, peers in groups.items()} == {
        "us": [0, 1, 2, 3], "us.bridges": [3], "us.bridge": [3],
        "eu": [*range(4, 12)], "eu.bridges": [7, 11, 6], "eu.bridge": [7],
    }  # fmt: skip


def test_a_link_without_regions_has_the_defaults_of_the_others() -> None:
    """A link that names its regions replaces only the values that it gives."""
    links = load_scenario("region-loss").links
    assert {each.regions: (each.latency.low_ms, each.loss) for each in links} == {
        ("eu", "us"): (40, 0.01), ("eu", "ap"): (110, 0.01), ("us", "ap"): (110, 0.01),
    }  # fmt: skip


def test_region_loss_takes_the_regions_of_a_file_by_their_places(tmp_path: Path) -> None:
    """It stops a service that fails over, also if the file has the same names in another order."""
    read(
        tmp_path,
        """region = [{ name = "us" }, { name = "eu" }]
        service = [{ name = "db" }, { name = "web", failover = ["eu"] }]""",
    )
    events = load_scenario("region-loss", mesh=tmp_path / "mine.toml").events
    assert [each.action for each in events] == [
        StopAction(service="web", who=("us",)),
        CrashAction(who=("us.bridge",)),
        CutAction(groups=(("eu",), ("rest",))),
    ]


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ('region = [{ name = "eu" }]', "needs at least two [[region]] tables, not 1"),
        ("link = [{ loss = 0.1 }]", "link: needs at least two [[region]] tables, not 0"),
        ('region = [{ name = "eu" }, { name = "eu" }]', "there is a region 'eu' already"),
        ('region = [{ name = "EU west" }]', "region.name: region must be a name such as"),
        ('region = [{ name = "rest" }]', "'rest' has a special meaning"),
        ('region = [{ name = "eu", peers = 5 }]', "region.peers: "),
        ('region = [{ name = "eu", export = [] }, { name = "us" }]', "one or more names"),
        ('hosts = 2\nregion = [{ name = "h1" }, { name = "us" }]', "there is a host 'h1'"),
        (
            'region = [{name="eu", export="ordres"}, {name = "us"}]\nservice = [{name="orders"}]',
            "region.export: there is no [[service]] named 'ordres'; did you mean orders?",
        ),
        (
            TWO + 'network.path = [{ zones = ["eu", "us"], latency = { high_ms = 200 } }]',
            "give eu and us a [[link]]",
        ),
        (TWO + "link = [{ latency = { low_ms = 40 } }]", 'give high_ms too, or kind = "constant"'),
        (TWO + "peers = 3", "region 'us' gets 1 of 3 peers, too few for 2 bridges"),
        (TWO + "peers = 1", "region 'us' gets none of 1 peers"),
        (TWO + 'zone = [{ name = "a" }]', "zone 'a' is in no region"),
        (TWO + 'zone = [{ name = "eu", region = "eu" }]', "there is a zone 'eu'"),
        (TWO + 'zone = [{ name = "a", region = "uss" }]', "did you mean us?"),
        (TWO + 'link = [{ regions = ["eu", "eu"] }]', "must be two different regions"),
        (TWO + 'link = [{ regions = ["eu", "ap"] }]', "there is no [[region]] named 'ap'"),
        (TWO + "link = [{ loss = 0.1 }, { loss = 0.2 }]", "a link without regions already"),
        (TWO + 'service = [{ name = "a", failover = "nearst" }]', "did you mean nearest?"),
        (TWO + 'service = [{ name = "a", failover = ["us", "nearest"] }]', "cannot be combined"),
        ('service = [{ name = "a", failover = "nearest" }]', "needs other regions"),
        (TWO + 'event = [{ at = 1, crash = "eu.brigdes" }]', "did you mean eu.bridges?"),
        (TWO + 'event = [{ at = 1, cut = ["eu", "eu.bridge"] }]', "both have p31"),
        ('event = [{ at = 1, stop = "a" }]', "event.stop: there is no [[service]] named 'a'"),
        ('expect = [{ measure = "lost_max", at_most = 1 }]', "lost_max is about regions"),
    ],
)
def test_a_mistake_is_explained(tmp_path: Path, text: str, said: str) -> None:
    """The message names the line."""
    with pytest.raises(ScenarioError, match=r"mine\.toml:\d") as caught:
        read(tmp_path, text)
    assert said in str(caught.value)


@pytest.mark.extras
def test_the_fast_model_refuses_regions(tmp_path: Path) -> None:
    """It would compute one mesh."""
    with pytest.raises(ScenarioError, match="does not cover regions: use --model faithful"):
        simulate(read(tmp_path, TWO), model="fast")
