"""The page for researchers, and the settings that stand for memberlist."""

import csv
import tomllib

import pytest
from manual import code_blocks, manual_page

from gossamer.gossip import GossipConfig
from gossamer.simulations.sweep import Failed, Finished, make_plan, run_sweep
from gossamer.simulations.sweep._run import attempt

PAGE = manual_page("sweeps.md")


@pytest.mark.long
def test_the_sweep_gives_the_load_of_swim_in_the_columns_of_the_page(tmp_path):
    def backend(runs):
        for run in runs:
            is_broken = run.scenario.network.loss == 0.5
            yield (
                Failed(run, "no room")
                if is_broken
                else Finished(run, attempt(run.scenario, "faithful"))
            )

    path = tmp_path / "swim.toml"
    [swim] = (block for block in code_blocks(PAGE, "toml") if "SWIM" in block)
    path.write_text(swim)
    plan = make_plan(str(path), {"loss": ["0", "0.2", "0.5"]}, seeds=1, changes={"peers": "8"})

    run_sweep(plan, tmp_path, backend)

    clean, lossy, broken = csv.DictReader((tmp_path / "runs.csv").read_text().splitlines())
    loads = [2 * float(row["datagrams_per_peer_per_s"]) for row in (clean, lossy)]
    assert loads == pytest.approx([2, 2.86], rel=0.07)
    assert (broken["loss"], broken["false_deaths"], broken["error"]) == ("0.5", "", "no room")
    assert [name for name in clean if f"`{name}`" not in PAGE.read_text()] == ["loss"]


def test_the_settings_for_memberlist_are_its_defaults():
    """The values are those of `DefaultLANConfig` in memberlist's config.go."""
    blocks = map(tomllib.loads, code_blocks(manual_page("scenarios.md"), "toml"))
    [settings] = [block["settings"] for block in blocks if "settings" in block]
    config = GossipConfig.profile("lan", name="p0", **settings)

    assert (config.probe_interval, config.probe_timeout, config.indirect_probes) == (1, 0.5, 3)
    assert (config.gossip_interval, config.gossip_nodes, config.settle) == (0.2, 3, 30)
    assert (config.retransmit_multiplier, config.registry_multiplier) == (4, 4)
    assert (config.suspicion_multiplier, config.suspicion_max_multiplier) == (4, 6)
    assert (config.awareness_limit, config.packet_limit) == (8, 1400)
