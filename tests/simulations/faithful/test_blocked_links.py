"""`block` with `to`: a tunnel or a firewall between two groups of hosts."""

import pytest
from samples.scenario_files import simulate_text

from gossamer.simulations import EventLog, ScenarioError, simulate

MESH = """
peers = 6
duration = 6
zone = [{ name = "a" }, { name = "b" }, { name = "c" }]
workload = { instances = 0, lookups = 0 }
service = [{ name = "in-a", peers = "p0" }, { name = "in-b", peers = "p2" }]
caller = [
  { service = "in-a", peers = ["p1", "p3", "p5"], lookups = 5, timeout = 1, keep_alive = 0 },
  { service = "in-b", peers = ["p1", "p3", "p5"], lookups = 5, timeout = 1, keep_alive = 0 },
]
"""


def under(options):
    return simulate_text(f'{MESH}event = [{{ at = 1, for = 4, block = "a", {options} }}]')


@pytest.mark.long
@pytest.mark.parametrize(
    ("options", "label", "failing"),
    [
        ('transport = "stream"', "streams between a", {("in-a", "b"), ("in-b", "a")}),
        ('transport = "udp"', "UDP between a", set()),
        ('direction = "inbound"', "connections from b", {("in-a", "b")}),
        ('direction = "outbound"', "connections from a", {("in-b", "a")}),
    ],
)
def test_only_calls_across_the_link_fail(options, label, failing):
    report = under(f'to = "b", {options}')

    assert report.timeline[0].what.startswith(f"blocked {label} (2 peers)")
    failed = [row for row in report.reach if row.unreached]
    assert {(row.service, row.zone) for row in failed} == failing
    for row in failed:
        assert row.cause.endswith("behind a link that passes no connection")
        assert 3.5 < row.outage < 4.5


@pytest.mark.long
@pytest.mark.parametrize("above", [0, 1000])
def test_only_the_ends_of_a_tunnel_that_drops_datagrams_report_their_path(above):
    zones = [{"name": name} for name in "abc"]
    tunnel = {"at": 1, "block": "a", "to": "b", "transport": "udp", "above": above}
    log = EventLog()

    report = simulate({"peers": 3, "duration": 90, "zone": zones, "event": [tunnel]}, events=log)

    reasons = {event["peer"]: event["reasons"] for event in log if event["kind"] == "reasons"}
    assert reasons == {"p0": ["path"], "p1": ["path"]}
    assert report.false_accusations.deaths == 0


@pytest.mark.parametrize(("to", "cause"), [("a", "p0"), ("d", "'d'"), ("in-a", "is a service")])
def test_the_other_end_is_checked(to, cause):
    with pytest.raises(ScenarioError, match=cause):
        under(f'to = "{to}", transport = "udp"')
