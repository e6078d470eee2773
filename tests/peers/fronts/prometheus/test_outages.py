"""The numbers of services that serve no call, at a port that names none."""

import re

import trio
from virtual.http_wire import serve_lab

from gossamer.peers.fronts.prometheus import MetricsMount
from gossamer.peers.fronts.prometheus._outages import Outages
from gossamer.peers.model import ServiceSummary
from gossamer.peers.system.http import HttpFront


def totals(text):
    """Return the unavailable services, the longest outage, and the failing services."""
    found = re.findall(rb"^gossamer_services_(?:unavailable|failing)\w* (\S+)$", text, re.MULTILINE)
    return [float(value) for value in found]


def test_each_outage_is_timed_from_the_first_scrape_that_sees_it():
    outages = Outages()
    down, up = ServiceSummary("db", 1, 0), ServiceSummary("db", 1, 1)
    unreachable = ServiceSummary("mail", 1, 1, unverified=1)
    failing = ServiceSummary("pay", 2, 2, failing={"errors": 2})
    assert totals(outages.expose([down, failing], [], 100)) == [1, 0, 1]
    assert totals(outages.expose([down, unreachable], [], 115)) == [2, 15, 0]
    assert totals(outages.expose([up, unreachable], [], 145)) == [1, 30, 0]
    assert totals(outages.expose([down, unreachable], ["mail"], 160)) == [1, 0, 0]


async def test_a_peer_without_its_mesh_exports_no_number(autojump_clock, town):
    """A 0 would end the alert of the whole mesh."""

    async def scrape(peer):
        front = HttpFront([MetricsMount(peer, shows_services=False)])
        async with serve_lab(front.server(peer)) as lab:
            return (await lab.connect().get("/metrics")).body

    first, stray = await town.start(1), await town.start(2, join=["10.0.0.9:7940"])
    first.register("payroll", port=1, status="DOWN")
    await trio.sleep(1)
    text = await scrape(first)
    assert (totals(text), b"payroll" in text) == ([1, 0, 0], False)
    assert totals(await scrape(stray)) == []
