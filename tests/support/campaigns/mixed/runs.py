"""Runs a plan, shrinks one that fails, and traces it."""

import tempfile
import traceback
from pathlib import Path

import trio
from releases.versions import importable_version
from virtual.whole_peers import open_town, run_seeded

from campaigns.containment import strictly

from .invariants import Breach, judge, shown
from .plans import Plan
from .site import ID, MixedSite


def run(plan: Plan, trace=lambda _site, _text: None) -> Breach | None:
    """Play a plan, and return its first breach."""
    for release in plan.releases:
        importable_version(release)  # it may skip the test, which must not happen inside a nursery
    with tempfile.TemporaryDirectory() as directory:
        try:
            with strictly():
                return run_seeded(plan.seed, _play, plan, Path(directory), trace)
        except Exception as error:  # noqa: BLE001 - it is shrunk like any other breach
            return Breach("an error", "", "".join(traceback.format_exception(error)))


async def _play(plan, directory, trace):
    async with open_town(plan.seed) as town, trio.open_nursery() as nursery:
        site = MixedSite(town, nursery, directory, plan, trace)
        await site.open()
        await site.play()
        breach = await judge(site)
        nursery.cancel_scope.cancel()
    return breach


def shrink(plan: Plan, breach: Breach) -> Plan:
    """Return a smaller plan with the same kind of breach."""

    def fails(candidate):
        return (found := run(candidate)) is not None and found.what == breach.what

    for service in [breach.service] if breach.service else plan.services:
        alone = plan._replace(steps=[step for step in plan.steps if step.service in (service, "")])
        if fails(alone):
            plan = alone
            break
    else:
        return plan  # each further attempt would take as long as the whole run
    for index in reversed(range(len(plan.steps))):
        if fails(shorter := plan._replace(steps=plan.steps[:index] + plan.steps[index + 1 :])):
            plan = shorter
    for name in sorted({name for host in plan.hosts for name in host}):
        hosts = [{key: host[key] for key in host if key != name} for host in plan.hosts]
        if fails(plainer := plan._replace(hosts=hosts)):
            plan = plainer
    return plan


def trace_of(plan: Plan, service: str) -> list[str]:
    """Return the steps of a run, each after what the peers have of a service at that time."""
    lines = []

    def note(site, text):
        states = {}
        for peer in site.peers:
            states.setdefault(_describe(peer, service), []).append(peer.name)
        lines.extend(f"{'':10}{' '.join(names)}: {state}" for state, names in states.items())
        lines.append(f"{trio.current_time():7.1f} s {text}")

    run(plan, note)
    return lines


def _describe(peer, service):
    entry = peer._registry._view.entry((service, ID))
    parts = [" ".join(map(str, (shown(peer, service) or {"": None}).values()))]
    for owner, record in sorted(entry.records.items() if entry else ()):
        zone = f"{record.zone}<{record.zone_from}"
        parts.append(f"{owner}: {record.weight} {zone} {record.lives_with} @{record.stamp:x}")
    for writer, op in sorted(entry.remote_ops.items() if entry else ()):
        parts.append(f"{writer} to {op.owner}: {op.kind} @{op.stamp:x}")
    return " | ".join(parts)
