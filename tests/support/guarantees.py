"""The tests that guard each promise to users, and a pytest plugin that keeps them in CI.

- In CI, a guard that is skipped or marked `xfail` fails, unless the machine cannot run it.
- A guard of lost writes or swapped responses is never retried: a rare failure is a bug too.

An entry is a file, a test, or one case of a test, relative to `tests/`.
"""

import os
from collections.abc import Generator
from pathlib import Path

import pytest
from real.namespaces import unavailable
from releases.versions import NO_HISTORY

_HISTORIES = "chaos/test_simulated.py"
_ORDERS = "mesh/test_small_worlds.py::test_no_order_of_events_breaks_a_promise"
_ROLLING_UPGRADE = "real/test_rolling_upgrade.py"
_WAYS_OF_RUNNING = [
    f"lab/test_ways.py::test_a_promise_holds_in_every_way[{promise}-{way}]"
    for promise in ("seeds_are_down", "host_is_cut_off", "seed_is_reloaded")
    for way in ("one-process", "workers", "attached")
]
_STORED = [
    f"promises/{path.name}" for path in Path(__file__).parents[1].glob("promises/test_stored*.py")
]

# The first five are those of docs/explanation/failure-model.md.
GUARDS = {
    "Every peer responds, and connected peers agree": (
        _ORDERS,
        "mesh/test_cuts.py::test_ten_seconds",
        "mesh/test_busy.py::test_no_connected_peer_lacks_a_change_for_long[8]",
        "mesh/test_machine.py::TestMeshMachine",
        "mesh/test_churn.py::test_what_is_kept_does_not_grow_with_who_has_gone",
        "real/test_namespaces.py::test_a_partition_heals_by_itself",
        "real/test_processes.py::test_a_restarted_peer_is_accepted",
    ),
    "The later decision wins": (
        _HISTORIES,
        "peers/state/kv/test_merge.py",
        "peers/features/keys/test_compare_and_set.py::test_no_addition_is_lost[each is killed]",
    ),
    "Each entry has a lifetime": (
        _HISTORIES,
        "peers/state/kv/test_clock_steps.py",
        "real/test_moves_and_drains.py",
        "real/test_processes.py::test_a_killed_peer_takes_its_instances_with_it",
    ),
    "A saved change survives the kill of any one peer": (
        "peers/features/keys/test_kills.py",
        "peers/features/keys/test_power_cuts.py",
        "peers/features/keys/test_saving.py",
        _HISTORIES,
        _ROLLING_UPGRADE,
        "peers/state/kv/test_disk.py",
        "peers/state/kv/test_outages.py::test_keys_survive_a_second_stop_soon_after_the_start",
        "real/test_restarts.py::test_nothing_durable_is_lost_by_crashes[few]",
    ),
    "A response is marked": (
        "mesh/test_small_worlds.py::test_what_was_acknowledged_holds_or_the_answer_is_degraded",
        "peers/state/registry/test_partitions.py",
        "peers/features/operations/test_restarted_reads.py",
        "peers/features/membership/test_seed_restarts.py::test_restarted_seeds_give_no_unmarked_empty_response",
        *_WAYS_OF_RUNNING,
    ),
    "Programs of the last release keep working": ("promises/test_surfaces.py",),
    "Stored data opens, and released versions run in one mesh": (
        _ROLLING_UPGRADE,
        *_STORED,
        "real/test_upgrades.py",
        "real/test_versions.py",
    ),
}
# Real-time tests that look for lost writes or swapped responses; `tiers.py` does not retry them.
_NEVER_RETRIED = (
    "lab/test_procedures.py",
    "lab/test_quorum.py",
    "peers/features/keys/test_compare_and_set.py",
    "peers/features/keys/test_group_commit.py",
    "peers/sdk/calling/test_grpc_used.py",
    "peers/sdk/calling/test_used_clients.py",
    *_STORED,
    "real/test_moves_and_drains.py",
    "real/test_restarts.py",
    _ROLLING_UPGRADE,
    "real/test_upgrades.py",
)
ENTRIES = sorted({entry for guards in GUARDS.values() for entry in guards} | {*_NEVER_RETRIED})


def covers(entry: str, node_id: str) -> bool:
    """Whether an entry names a test, or a file or function that contains it."""
    name = node_id.removeprefix("tests/")
    return name == entry or name.startswith((f"{entry}::", f"{entry}["))


def is_never_retried(node_id: str) -> bool:
    """Whether a failure of this test counts even if a retry would pass."""
    return any(covers(entry, node_id) for entry in _NEVER_RETRIED)


def _is_guard(node_id: str) -> bool:
    return any(covers(entry, node_id) for guards in GUARDS.values() for entry in guards)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item,
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.skipped and os.environ.get("CI") and _is_guard(item.nodeid):
        reason = getattr(report, "wasxfail", None)
        if reason is None:
            reason = report.longrepr[2].removeprefix("Skipped: ")
        if not reason.startswith(NO_HISTORY) and reason != unavailable():
            report.outcome = "failed"
            report.longrepr = f"This test guards a promise, so CI must not skip it: {reason}"
    return report
