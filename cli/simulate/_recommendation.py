"""What `sweep --best` ends with: its choice in sentences, and a settings file."""

from __future__ import annotations

from collections import Counter
from statistics import fmean
from typing import Any, Final

from gossamer.cli.common.output import say
from gossamer.simulations.report import digits, duration, listed, many
from gossamer.simulations.scenario import Scenario, toml_lines
from gossamer.simulations.sweep import (
    DEATHS,
    HEADINGS,
    MEASURE_BY_NAME,
    Candidate,
    Measure,
    Recommendation,
    Winner,
    clear_difference,
    describe_values,
)

from ._layout import show_labelled, show_wrapped

_PRICE: Final = (MEASURE_BY_NAME["datagrams"], MEASURE_BY_NAME["bytes"], *DEATHS)


def show_recommendation(choice: Recommendation) -> None:
    """Print the choice with its reasons, and then its settings."""
    say("")
    show_wrapped(_headline(choice), "bold")
    show_labelled(_findings(choice))
    if choice.winner is not None:
        for line in ["", *settings_file(choice.winner.candidate.scenario).splitlines()]:
            say(line)


def recommendation_json(choice: Recommendation) -> dict[str, Any]:
    """Return the field `best` of `--json`."""
    winner = choice.winner
    return {
        "measure": choice.measure.name,
        "values": winner and dict(winner.candidate.values),
        "settings": winner and settings_file(winner.candidate.scenario),
        "findings": [f"{label}: {text}" for label, text in _findings(choice)],
        "rejected": [{"values": dict(row.values), "why": why} for row, why in choice.rejected],
    }


def settings_file(scenario: Scenario) -> str:
    """Return the file for `gossamer run --config` that has the settings of a scenario."""
    protocol = dict(scenario.settings)
    top: dict[str, object] = {"profile": scenario.profile}
    if "bootstrap_wait" in protocol:  # a peer refuses it in the table
        top["bootstrap_wait"] = protocol.pop("bootstrap_wait")
    lines = [*toml_lines(top), "", "[protocol]", *toml_lines(protocol)]
    if scenario.registry:
        lines += ["", "[registry]", *toml_lines(scenario.registry)]
    return "\n".join([*lines, ""])


def _headline(choice: Recommendation) -> str:
    if choice.winner is None:
        return f"No settings qualify for the best {_name(choice.measure)}."
    values = describe_values(choice.winner.candidate.values) or "the scenario's settings"
    return f"Best {_name(choice.measure)}: {values}"


def _findings(choice: Recommendation) -> list[tuple[str, str]]:
    reasons = Counter(why for _, why in choice.rejected).most_common()
    lines = [("rejected", f"{count} of {choice.candidates} {why}") for why, count in reasons]
    if (winner := choice.winner) is None:
        return lines
    if winner.ties:
        ties = listed([describe_values(tie.values) for tie in winner.ties])
        lines.append(("close", f"no clear difference from {ties}; more --seeds may show one"))
    samples = winner.confirmation.samples
    confirmed = f"on {many(len(samples[0].results), 'new seed')}, with these means"
    if len(samples) > 1:
        confirmed += f" under the worst of {len(samples)} conditions"
    lines.append(("confirmed", confirmed))
    for measure in dict.fromkeys([choice.measure, *_PRICE]):
        ours, theirs = _mean(winner.confirmation, measure), _mean(winner.defaults, measure)
        lines.append((_name(measure), f"{ours}; defaults: {theirs}"))
    return [*lines, ("observed", _observed(winner)), ("verdict", _verdict(winner, choice.measure))]


def _observed(winner: Winner) -> str:
    samples = [*winner.candidate.samples, *winner.confirmation.samples]
    results = [result for sample in samples for result in sample.results]
    counts = []
    for deaths in DEATHS:
        count = round(sum(sum(sample.values(deaths)) for sample in samples))
        counts.append(many(count, f"{deaths.what} death") if count else f"no {deaths.what} death")
    seconds = sum(result["duration"] for result in results)
    time = duration(seconds) if seconds < 600 else f"{seconds // 60:,.0f} min"
    return f"{listed(counts)} in {time} of virtual time ({len(results):,} runs)"


def _verdict(winner: Winner, measure: Measure) -> str:
    defaults = f"the defaults of the profile {winner.defaults.scenario.profile}"
    if winner.is_default:
        return f"these are {defaults}"
    if winner.objection_to_defaults:
        return f"{defaults} do not qualify: they {winner.objection_to_defaults}"
    gain = clear_difference(winner.confirmation.worst(measure), winner.defaults.worst(measure))
    if gain > 0:
        return f"clearly better than {defaults}"
    if gain < 0:
        return f"worse than {defaults}: keep those"
    return f"no clear difference from {defaults}: keep those, or use more --seeds"


def _name(measure: Measure) -> str:
    subject, detail = HEADINGS[measure]
    return f"{subject} ({detail})" if measure.bound else f"{subject} {detail}"


def _mean(candidate: Candidate, measure: Measure) -> str:
    if not (values := candidate.worst(measure)):
        return "not measured"
    bound = "more than " if any(map(measure.is_censored, candidate.results)) else ""
    amount = f"{digits(fmean(values) * measure.factor)} {measure.unit}"
    return bound + amount.replace(" /", "/").rstrip()
