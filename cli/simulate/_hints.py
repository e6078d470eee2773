"""Says how to change a run that ends too early for its mesh to converge."""

from collections.abc import Callable, Collection
from contextlib import suppress
from math import ceil

from gossamer.gossip import GossipConfig
from gossamer.simulations.report import Happening, SimulationReport, listed
from gossamer.simulations.scenario import Scenario, ScenarioError

# Loads the scenario of the run with further changes.
_Load = Callable[[dict[str, str]], Scenario]
# In probe intervals: the time for a recovery that a suggested duration leaves.
_RECOVERY = 30


def duration_hint(scenario: Scenario, changed: Collection[str]) -> str:
    """Return the advice if a fault would end after the run, unless the user chose that duration."""
    ends = [
        event.at + event.lasts
        for event in scenario.events
        # An event that repeats until the end would do so in a longer run too.
        if event.lasts and not event.every
    ]
    last = max(ends, default=0.0)
    if last < scenario.duration or "duration" in changed:
        return ""
    config = GossipConfig.profile(scenario.profile, name="p0", **scenario.settings)
    needed = ceil(last + _RECOVERY * config.probe_interval)
    return f"an event lasts until second {last:g}; to see the recovery, use --set duration={needed}"


def convergence_hint(report: SimulationReport, load: _Load) -> str:
    """Return the advice; a longer run does not help if a fault lasts until its end."""
    faults = [event for event in report.timeline if event.ongoing]
    if not faults:
        return f"give it more time with --set duration={report.duration * 2:g}"
    endings = dict.fromkeys(_ending(report, fault, load) for fault in faults)
    subject = (
        "faults lasted until then; let them" if faults[1:] else "a fault lasted until then; let it"
    )
    return f"{subject} end sooner, with {listed(list(endings), whole=True)}"


def _ending(report: SimulationReport, fault: Happening, load: _Load) -> str:
    seconds = f"{(report.duration - fault.at) / 2:.3g}"
    before = load({}).events
    # Only the scenario's own parameters can be the `for` of an event; the others have a dot.
    for name in (name for name in report.parameters if "." not in name):
        with suppress(ScenarioError):
            after = load({name: seconds}).events
            for old, new in zip(before, after, strict=False):
                if old.at == round(fault.at, 6) and old.lasts != new.lasts == float(seconds):
                    return f"--set {name}={seconds}"
    return f"'for = {seconds}' at the event of second {fault.at:g}"
