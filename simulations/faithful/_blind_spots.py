"""What the fast model and the formulas ignore in a scenario, and how far off that can be.

The factors are those of the runs in `simulations/fast/comparison.md`, under "What it ignores".
"""

from gossamer.gossip import GossipConfig
from gossamer.simulations.report import listed
from gossamer.simulations.scenario import CrashAction, RestartAction, Scenario


def fast_model_warning(scenario: Scenario, config: GossipConfig) -> str:
    """Return the warning for a report of the fast model."""
    ignored = [*_ignored_by_both(scenario, config), "calls and false positives (not measured)"]
    for part, is_given in (
        ("the hosts of members", any(member.host for member in scenario.members)),
        ("disks and stored keys", scenario.disks or scenario.workload.stored_keys),
        ("[registry]", scenario.registry),
    ):
        if is_given:
            ignored.append(part)
    return f"The fast model ignores {listed(ignored, whole=True)}"


def theory_warning(scenario: Scenario, config: GossipConfig) -> str:
    """Return the warning for the predictions of theory."""
    if scenario.regions:
        return "Theory ignores regions, and predicts nothing here"
    ignored = _ignored_by_both(scenario, config)
    has_faults = any(not isinstance(event.action, CrashAction) for event in scenario.events)
    if has_faults or scenario.network.loss:
        ignored.append("loss and all faults but crashes (changes can take arbitrarily longer)")
    ignored.append("that single changes are sent at once (they can be 9 times faster)")
    return f"Theory ignores {listed(ignored, whole=True)}"


def _ignored_by_both(scenario: Scenario, config: GossipConfig) -> list[str]:
    ignored = []
    if len(scenario.zones) > 1:
        ignored.append("zones (changes can be 3 times faster)")
    if config.evidence and any(_kills_process(event.action) for event in scenario.events):
        ignored.append("death on evidence (a killed process can be detected 50 times sooner)")
    if scenario.costs is not None:
        ignored.append("CPU time (changes can be 2 to 3 times slower, or more under load)")
    return ignored


def _kills_process(action: object) -> bool:
    if isinstance(action, RestartAction):
        return not action.graceful
    return isinstance(action, CrashAction) and not action.host
