"""How the values of a registration become its names and its record."""

import pytest

from gossamer.peers.model import RECORD_BYTES, TAIL_BYTES, BadInput, Registration, TooLarge
from gossamer.peers.state.records import encode_instance
from gossamer.peers.state.registry.writes import read_override, read_registration

HOST = "192.0.2.1"
INVISIBLE = "a\N{ZERO WIDTH SPACE}b"
WRONG = {
    "port": 0,
    "address": "no address",
    "ip": "no ip",
    "id": "a\nb",
    "tags": [1],
    "metadata": {1: 2},
    "zone": 1,
    "ttl": -1,
    "ports": {"http": 0},
    "scheme": "no scheme",
    "region_address": "no address",
    "permanent": "yes",
}


def _read(home=HOST, home_zone=None, **values):
    wanted = Registration(**{"service": "orders", "port": 80, **values})
    return read_registration(wanted, address=home, zone=home_zone, peer="me", time_ms=5000)


@pytest.mark.parametrize(
    ("values", "names"),
    [
        ({}, ("orders", f"orders-{HOST}-80")),
        ({"port": "none"}, ("orders", f"orders-{HOST}-0")),
        ({"namespace": "staging"}, ("staging/orders", f"orders-{HOST}-80")),
        ({"namespace": "staging", "is_change": True, "id": "one"}, ("staging/orders", "one")),
        ({"service": "staging/orders", "is_change": True, "id": "one"}, ("staging/orders", "one")),
    ],
)
def test_the_names_have_the_namespace_and_the_default_id_does_not(values, names):
    assert _read(**values)[0] == names


@pytest.mark.parametrize(
    ("home_zone", "given", "zone", "supplier"),
    [(None, None, None, ""), ("x", None, "x", "me"), ("x", "y", "y", ""), ("x", "x", "x", "")],
)
def test_an_instance_without_a_zone_inherits_that_of_the_peer(home_zone, given, zone, supplier):
    _, record = _read(home_zone=home_zone, zone=given)
    assert (record.zone, record.zone_from) == (zone, supplier)


@pytest.mark.parametrize(
    ("home", "address", "ip", "is_kept"),
    [
        (HOST, "db.example", "192.0.2.5", True),
        (HOST, "192.0.2.6", "192.0.2.5", False),
        (HOST, "db.example", "127.0.1.1", False),
        ("127.0.0.1", "db.example", "127.0.1.1", True),
        (None, "db.example", "127.0.1.1", True),
    ],
)
def test_a_given_ip_counts_for_a_host_name_if_other_peers_can_use_it(home, address, ip, is_kept):
    assert _read(home, address=address, ip=ip)[1].given_ip == (ip if is_kept else "")


@pytest.mark.parametrize("guest", [False, True])
@pytest.mark.parametrize("permanent", [None, False, True])
def test_a_permanent_instance_is_no_guest(guest, permanent):
    _, record = _read(guest=guest, permanent=permanent)
    assert (record.guest, record.held_since) == (guest and not permanent, 5000 if permanent else 0)


@pytest.mark.parametrize("field", WRONG)
def test_one_error_names_all_wrong_fields(field):
    with pytest.raises(BadInput) as refusal:
        _read(weight=-1, **{field: WRONG[field]})
    assert "weight" in str(refusal.value)
    assert field in str(refusal.value)


@pytest.mark.parametrize(
    "values",
    [
        {"service": INVISIBLE},
        {"id": INVISIBLE},
        {"tags": [INVISIBLE]},
        {"metadata": {INVISIBLE: ""}},
        {"zone": INVISIBLE},
        {"service": "staging/orders"},
        {"permanent": True, "ttl": 60},
    ],
)
def test_a_refusal_names_its_field(values):
    with pytest.raises(BadInput) as refusal:
        _read(**values)
    assert refusal.value.field == next(iter(values))


def test_a_missing_address_is_refused_with_the_remedy():
    with pytest.raises(BadInput, match="give the address"):
        _read(home=None)


@pytest.mark.parametrize(("expires", "expires_at"), [(None, None), (10, 15)])
def test_only_an_override_that_expires_is_dated(expires, expires_at):
    override = read_override("DOWN", None, expires, "operator", 5000)
    assert (override.expires_at, bool(override.tail)) == (expires_at, bool(expires))


def test_the_author_of_an_override_has_no_invisible_characters():
    with pytest.raises(BadInput):
        read_override("DOWN", None, None, INVISIBLE, 5000)


def test_the_size_limit_is_that_of_the_whole_record():
    def read(length):
        metadata = {f"key{number}": "x" * 4000 for number in range(RECORD_BYTES // 4100)}
        return _read(metadata=metadata, foreign="x" * length)

    room = RECORD_BYTES - len(encode_instance(*read(300)))
    assert len(encode_instance(*read(300 + room))) == RECORD_BYTES
    with pytest.raises(TooLarge):
        read(301 + room)


def test_instances_share_equal_tags_unless_they_are_long():
    short, long = ["v2"], [str(number) * 100 for number in range(10)] + ["x" * 100]
    assert _read(tags=short)[1].tags is _read(tags=short)[1].tags
    assert _read(tags=long)[1].tags is not _read(tags=long)[1].tags


def test_check_results_make_a_tail_large_rather_than_being_dropped():
    for length in range(TAIL_BYTES - 100, TAIL_BYTES + 20, 10):
        _, record = _read(foreign="x" * length, checked=["http"], scheme="https")
        assert (len(record.foreign), len(record.checks), record.scheme) == (length, 1, "https")
