"""Objects can be written as JSON and read back."""

import json
from dataclasses import replace

import pytest

from gossamer.peers.model import (
    Instance,
    Lookup,
    MemberInfo,
    Override,
    Reason,
)
from gossamer.testing import make_instance

MOMENT = 1_769_860_800.125
MEMBER = MemberInfo(
    name="b",
    address=("fd00::7", 7940),
    status="suspect",
    incarnation=2,
    epoch=3,
    zone="z1",
    instances=4,
    conflict=("10.0.0.9", 7940),
    path="udp blocked",
    path_way="to",
    clock_offset=-0.25,
    since=MOMENT,
    rtt=0.0012,
    root="5f" * 16,
    version="1.2.3",
    disk=True,
)
PLAIN = make_instance("orders", id="one")
FULL = replace(
    make_instance("orders", id="two", tags=["v2"], metadata={"team": "a"}, ports={"grpc": 9090}),
    output="200 OK",
    override=Override("DOWN", "disk swap", "ops", MOMENT),
    updated_at=MOMENT,
    scheme="https",
    ttl=30.0,
)


@pytest.mark.parametrize("instance", [PLAIN, FULL])
def test_an_instance_is_read_back(instance: Instance) -> None:
    """Instances with and without the optional fields can be read back from JSON."""
    assert Instance.from_json(json.loads(json.dumps(instance.to_json()))) == instance


def test_a_lookup_is_read_back() -> None:
    """The JSON of a lookup does not have the index, which is given separately."""
    found = Lookup("orders", [PLAIN, FULL], reasons=[Reason("isolated", "alone")], index=7)
    read = Lookup.from_json(json.loads(json.dumps(found.to_json())), index=7)
    assert (read, read.index) == (found, 7)


def test_a_member_is_read_back() -> None:
    """A member's addresses are text in JSON, and pairs again after reading."""
    assert MemberInfo.from_json(json.loads(json.dumps(MEMBER.to_json()))) == MEMBER
    plain = replace(MEMBER, conflict=None, clock_offset=None)
    assert MemberInfo.from_json(json.loads(json.dumps(plain.to_json()))) == plain
