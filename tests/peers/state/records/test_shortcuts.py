"""The shortcuts for usual keys, addresses and metadata accept nothing that the checks refuse."""

from collections.abc import Callable
from ipaddress import IPv4Address
from itertools import product

from gossamer.peers.model import BadInput, check_address, check_pair
from gossamer.peers.state.records import RecordRefused, parse_key
from gossamer.peers.state.records._record_format import _pairs
from gossamer.peers.state.records._record_keys import _parse_small_key

TEXTS = (
    *(f"a{chr(code)}" for code in range(128)),
    *("", ".", "..", " a", "é", "a\u2028", "a" * 100, "a" * 129, "a" * 257, "a" * 1025),
)


def _result(check: Callable[..., object], *values: object) -> object:
    try:
        return check(*values)
    except BadInput, RecordRefused:
        return None


def test_keys() -> None:
    for text in TEXTS:
        for key in (f"i\n{text}\none", f"i\norders\n{text}", f"ni\n{text}\none"):
            assert _result(parse_key, key) == _result(_parse_small_key, key)


def test_metadata() -> None:
    for text in TEXTS:
        for pair in ((text, "value"), ("key", text)):
            checked = _result(check_pair, *pair)
            assert _result(_pairs, pair) == (checked and (checked,))


def test_addresses() -> None:
    for number, form in product([*range(300), "00", "01", "1\n"], ("{}.0.0.1", "10.0.0.{}")):
        text = form.format(number)
        try:
            address = IPv4Address(text)
        except ValueError:
            is_host = False
        else:
            is_host = not address.is_multicast and not text.startswith("0.")
        assert _result(check_address, text) == (text if is_host else None)
