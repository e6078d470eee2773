"""Equal instances get equal shares behind the gateway files of `deploy/`."""

from contextlib import ExitStack
from typing import get_args

import pytest
from real.needed import only_all
from real.processes import eventually
from vendors.gateway_programs import FRONTS, LIMIT, PROGRAMS, Kind, Site, find_program, responders

INSTANCES = [f"127.0.0.{number}" for number in range(11, 16)]
# The aim is 1.1. For a gateway that draws at random, the limit is five standard deviations above
# that; HAProxy with weights of 1 has 1.4 and more.
CALLS_EACH, HIGHEST_RATIO = 2000, 1.28
# agent.cfg lists only four servers.
FIFTH_SERVER = r'server orders-5 127.0.0.15:8080 agent-send "orders/127.0.0.15:8080\n"'


# HAProxy's DNS files are uneven, since higher weights in SRV records would harm nginx.
@pytest.mark.parametrize(
    "kind",
    [
        pytest.param(kind, marks=() if kind == "haproxy-runtime" else only_all)
        for kind in get_args(Kind)
        if kind != "haproxy-dns"
    ],
)
def test_the_busiest_instance_gets_few_more_calls_than_the_idlest(peers, tmp_path, kind):
    """The gateway starts with two instances, and gets the others while it runs."""
    if find_program(kind) is None:
        pytest.skip(f"needs {PROGRAMS[kind]}")
    peer = peers.start("peer", *FRONTS)

    def assert_equal_shares(instances):
        gateway = f"127.0.0.1:{site.port}"
        eventually(lambda: responders(gateway, 100).keys() == {*instances}, LIMIT, pause=0.2)
        counts = {}

        def count_calls():  # a late reload closes the connection
            counts.update(responders(gateway, CALLS_EACH * len(instances)))
            return counts

        eventually(count_calls, LIMIT)
        assert counts.keys() == {*instances}
        assert max(counts.values()) <= HIGHEST_RATIO * min(counts.values()), counts

    with ExitStack() as stack:
        site = Site(tmp_path, [peer, peer], stack)
        site.edits = {"server orders-1": f"{FIFTH_SERVER}\nserver orders-1"}
        for address in INSTANCES[:2]:
            site.add(address)
        site.open_gateway(kind)
        assert_equal_shares(INSTANCES[:2])
        for address in INSTANCES[2:]:
            site.add(address)
        assert_equal_shares(INSTANCES)
