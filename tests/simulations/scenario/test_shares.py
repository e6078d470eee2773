"""Each share may be written as a percentage."""

import pytest

from gossamer.simulations import ScenarioError, load_scenario
from gossamer.simulations.scenario import from_document, peer_zones
from gossamer.simulations.sweep import make_plan


def with_all_shares(share):
    packets = dict.fromkeys(("loss", "duplication", "reordering"), share)
    document = {
        "network": packets,
        "region": [{"name": "eu"}, {"name": "us"}],
        "link": [{"regions": ["eu", "us"], "loss": share}],
        "settings": {"nack_share": share},
        "registry": {"preserve_share": share},
        "event": [{"at": 1, "disturb": "p0", **packets}],
        "expect": [{"measure": measure, "at_most": share} for measure in ("unreached", "rate")],
    }
    return from_document(document, "test")


@pytest.mark.parametrize(
    ("text", "share"), [("5%", 0.05), ("0.7%", 0.007), (" 5 % ", 0.05), (".5%", 0.005)]
)
def test_a_percentage_is_the_same_scenario_as_its_number(text, share):
    assert with_all_shares(text) == with_all_shares(share)
    assert load_scenario("crash", {"loss": text}).network.loss == share


@pytest.mark.parametrize("text", ["101%", "-1%", "%", "nan%", "5,5%", "5%%"])
def test_a_wrong_percentage_is_named(text):
    with pytest.raises(ScenarioError, match=f"loss: must be .*%.*, not '{text}'"):
        load_scenario("crash", {"loss": text})


def test_a_parameter_of_the_scenario_takes_a_percentage(tmp_path):
    file = tmp_path / "own.toml"
    file.write_text('parameters = { lost = 0.1 }\nnetwork = { loss = "$lost" }')
    assert load_scenario(file, {"lost": "5%"}).network.loss == 0.05


def test_zones_without_a_percentage_divide_the_rest():
    def sizes(*shares):
        zones = [{"name": name, "share": share} for name, share in zip("abc", shares, strict=True)]
        names = peer_zones(20, from_document({"peers": 20, "zone": zones}, "test").zones)
        return [names.count(name) for name in "abc"]

    assert sizes("25%", 1, 2) == sizes("25%", "25%", "50%") == [5, 5, 10]
    assert sizes("33%", "33%", "33%") == sizes(1, 1, 1)
    assert sizes("50%", 0.25, 1) == sizes("50%", 0.25, 0.25) == [10, 5, 5]
    with pytest.raises(ScenarioError, match="add up to 75%"):
        sizes("25%", "25%", "25%")


def test_a_sweep_tabulates_a_share_as_a_number_and_a_group_as_text():
    plan = make_plan("crash", {"loss": ["5%"], "victims": ["25%"]}, seeds=1)
    assert plan.combinations == ({"loss": 0.05, "victims": "25%"},)
