"""Values of instances: errors that say how to correct them, and how valid ones are shown."""

from collections.abc import Iterator

import pytest
from real.command_line import gossamer, in_terminal
from real.processes import RunningPeer, peers_in

pytestmark = pytest.mark.processes

PEM = "-----BEGIN CERTIFICATE-----\r\nMIIB\tszCC\r\n-----END CERTIFICATE-----\r\n"


@pytest.fixture(scope="module")
def peer(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningPeer]:
    """Yield a peer; each test uses its own service."""
    with peers_in(tmp_path_factory.mktemp("peer")) as starter:
        yield starter.start("peer")


def test_metadata_of_several_lines_is_whole_and_shown_on_one(peer: RunningPeer) -> None:
    """A certificate can be metadata; tables escape its line breaks, and JSON keeps them."""
    meta = ["--meta", f"pem={PEM}"]
    assert gossamer("register", "tls", "--port", "1", *meta, http=peer.http).code == 0
    found = gossamer("lookup", "tls", "--json", http=peer.http).json()
    assert found["instances"][0]["metadata"] == {"pem": PEM}
    table = gossamer("lookup", "tls", http=peer.http).out
    assert table.count("\n") == 2
    assert r"pem=-----BEGIN CERTIFICATE-----\r\nMIIB\tszCC\r\n-----END" in table
    shown = in_terminal("lookup", "tls", "--http", peer.http, columns=200)
    assert r"-----\r\nMIIB\tszCC\r\n-----END" in shown


def test_a_time_may_have_a_unit(peer: RunningPeer) -> None:
    """Times accept units as in other tools; the error for an invalid time has an example."""
    times = {"90": 90, "90s": 90, "1.5m": 90, "2h": 7200, "1d": 86400}
    for ttl in times:
        gossamer("register", "timed", "--port", "1", "--id", ttl, "--ttl", ttl, http=peer.http)
    found = gossamer("lookup", "timed", "--json", http=peer.http).json()["instances"]
    assert {each["id"]: each["ttl"] for each in found} == times
    for wrong in ("5x", "m", "nan", "inf", "5mm", ""):
        ended = gossamer("register", "timed", "--port", "1", "--ttl", wrong, http=peer.http)
        assert ended.code == 2
        assert "is not a time, such as 30, 30s, 5m or 1h" in ended.err


@pytest.mark.parametrize(
    "address",
    ["::ffff:0.0.0.0", "255.255.255.255", "0.0.0.7", "::ffff:224.0.0.1", "0x0", "10.0.0.300"],
)
def test_an_address_of_no_host_is_refused_with_the_remedy(peer: RunningPeer, address: str) -> None:
    """Clients could not connect to such an address, and would not see why."""
    ended = gossamer("register", "wrong", "--port", "1", "--address", address, http=peer.http)
    assert (ended.code, ended.out) == (2, "")
    assert address in ended.err
    assert "; give " in ended.err
    assert gossamer("lookup", "wrong", http=peer.http).code == 1


def test_a_host_name_may_end_with_a_dot(peer: RunningPeer) -> None:
    """The address is accepted as DNS writes it; lookups show it without the dot."""
    name = ["--address", "orders.example."]
    assert gossamer("register", "dotted", "--port", "1", *name, http=peer.http).code == 0
    assert " orders.example:1 " in gossamer("lookup", "dotted", http=peer.http).out
