"""The statistics of health checks."""

from gossamer.gossip import Kind, Statistic, family, gauge

CHECKS: tuple[Statistic, ...] = (
    gauge("checks", "checks", "Health checks run by this peer."),
    gauge("checks_critical", "checks", "Failing health checks run by this peer."),
    *family(
        "gossamer_check_runs_total",
        Kind.COUNTER,
        "runs",
        "Health check runs, by result.",
        "result",
        {"checks_passed": "passed", "checks_warned": "warned", "checks_failed": "failed"},
    ),
)
