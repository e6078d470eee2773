"""Definitions of checks, as users write them: the resulting checks, and the errors."""

from typing import Any

import pytest

from gossamer.peers import BadInput, CommandCheck, HttpCheck, TcpCheck
from gossamer.peers.runtime.health import (
    AliasCheck,
    Check,
    CheckPlan,
    GrpcCheck,
    ProcessCheck,
    TtlCheck,
    UdpCheck,
    read_check,
    read_checks,
)


@pytest.mark.parametrize(
    ("given", "check"),
    [
        ({"http": "/health?deep=1"}, HttpCheck("/health?deep=1")),
        ({"http": "/", "tls": True, "verify": False}, HttpCheck("/", tls=True, verify=False)),
        (
            {"http": "https://orders.example/up"},
            HttpCheck("/up", address="orders.example", port=443, tls=True),
        ),
        ({"http": "http://[::1]:81"}, HttpCheck("/", address="::1", port=81)),
        (
            {"http": "http://ops:p%40ss@orders.example/up"},
            HttpCheck(
                "/up",
                address="orders.example",
                port=80,
                headers={"Authorization": "Basic b3BzOnBAc3M="},
            ),
        ),
        (
            {"http": "http://ops:x@a.example/", "headers": {"authorization": "Bearer y"}},
            HttpCheck("/", address="a.example", port=80, headers={"authorization": "Bearer y"}),
        ),
        ({"tcp": True}, TcpCheck()),
        ({"tcp": 5432}, TcpCheck(port=5432)),
        ({"tcp": "5432"}, TcpCheck(port=5432)),
        ({"tcp": "10.0.0.7:5432"}, TcpCheck(address="10.0.0.7", port=5432)),
        ({"udp": 53, "send": "?"}, UdpCheck(port=53, send="?")),
        ({"grpc": True}, GrpcCheck()),
        ({"grpc": "orders.v1.Orders"}, GrpcCheck("orders.v1.Orders")),
        ({"grpc": "10.0.0.7:90/a.B"}, GrpcCheck("a.B", address="10.0.0.7", port=90)),
        ({"grpc": "10.0.0.7:90"}, GrpcCheck(address="10.0.0.7", port=90)),
        ({"script": "test -e /x"}, CommandCheck(("/bin/sh", "-c", "test -e /x"), warning=1)),
        ({"script": ["pg_isready", "-q"]}, CommandCheck(("pg_isready", "-q"), warning=1)),
        ({"ttl": "1m30s"}, TtlCheck(90)),
        ({"alias": "payments"}, AliasCheck("payments")),
        ({"alias": "payments/p-1"}, AliasCheck("payments", "p-1")),
        ({"process": "/run/orders.pid"}, ProcessCheck("/run/orders.pid")),
        ({"process": 1}, ProcessCheck(1)),
    ],
)
def test_one_field_says_what_is_asked(given: dict[str, Any], check: Check) -> None:
    """Each kind has a short form for the usual case, and can name another address."""
    assert read_check(given).check == check


def test_times_have_units_and_names_have_defaults() -> None:
    """A field that is null counts as missing, as in the documents of many programs."""
    plans = read_checks(
        [
            {"http": "/", "interval": "10s", "timeout": 0.5, "rise": 2, "fall": 3, "name": None},
            {"name": "disk", "script": "df", "deregister-after": "5m", "warn": 1},
            {"ttl": 30},
        ]
    )
    web, disk, ttl = plans
    assert web == CheckPlan(check=web.check, name="http", every=10, timeout=0.5, rise=2, fall=3)
    assert (disk.name, disk.timeout, disk.deregister_after, disk.warn) == ("disk", 30, 300, 1)
    assert (ttl.every, ttl.rise, ttl.fall) == (30, 1, 1)
    assert read_checks(None) == ()


@pytest.mark.parametrize(
    ("given", "field", "word"),
    [
        ("tcp", "checks", "must be a list"),
        ({"tcp": True}, "checks", "must be a list"),
        ([{"tcp": True}] * 65, "checks", "at most 64"),
        ([{"tcp": True}] * 2, "checks[1].name", "give them names"),
        (["tcp"], "checks[0].check", "must be an object"),
        ([{}], "checks[0].check", "none of them"),
        ([{"tcp": 1, "http": "/"}], "checks[0].tcp", "http and tcp"),
        ([{"htp": "/"}], "checks[0].htp", "did you mean http"),
        ([{"HTTP": "/"}], "checks[0].HTTP", "did you mean http"),
        ([{"DeregisterCriticalServiceAfter": "1m"}], "checks[0].Dereg", "did you mean deregister"),
        ([{"tcp": 1}, {"http": "x"}], "checks[1].http", "in check 2"),
        ([{"http": "http://"}], "checks[0].http", "a URL"),
        ([{"http": "http://a:99999/"}], "checks[0].http", "a URL"),
        ([{"http": "/", "method": "a b"}], "checks[0].method", "such as GET"),
        ([{"http": "/", "headers": {"a": "b\r\nc"}}], "checks[0].headers", "ASCII"),
        ([{"http": "/", "headers": {"Content-Length": "x"}}], "checks[0].http", "cannot be sent"),
        ([{"http": "/état"}], "checks[0].http", "write /%C3%A9tat"),
        ([{"http": "http://10.0.0.1/état"}], "checks[0].http", "write /%C3%A9tat"),
        ([{"http": "/", "headers": ["a"]}], "checks[0].headers", "strings"),
        ([{"http": "/", "tls": "yes"}], "checks[0].tls", "true or false"),
        ([{"http": "/", "interval": "soon"}], "checks[0].interval", "number of seconds"),
        ([{"http": "/", "interval": 0.1}], "checks[0].interval", "from 1"),
        ([{"http": "/", "timeout": 0}], "checks[0].timeout", "from 0.001"),
        ([{"http": "/", "fall": 0}], "checks[0].fall", "from 1 to 100"),
        ([{"http": "/", "name": "a\nb"}], "checks[0].name", "control"),
        ([{"tcp": 0}], "checks[0].tcp", "65535"),
        ([{"tcp": "a b:1"}], "checks[0].tcp", "HOST:PORT"),
        ([{"tcp": 1.5}], "checks[0].tcp", "HOST:PORT"),
        ([{"tcp": 1, "send": "x"}], "checks[0].send", "not for checks of the kind tcp"),
        ([{"grpc": ""}], "checks[0].grpc", "name of a service"),
        ([{"grpc": "ö"}], "checks[0].grpc", "ASCII"),
        ([{"script": []}], "checks[0].script", "list of arguments"),
        ([{"script": ["a", 1]}], "checks[0].script", "list of at least one argument"),
        ([{"ttl": "1s", "interval": 5}], "checks[0].interval", "ttl"),
        ([{"ttl": 0}], "checks[0].ttl", "from 1"),
        ([{"alias": "a/b/c"}], "checks[0].alias", "'/'"),
        ([{"alias": 1}], "checks[0].alias", "SERVICE/ID"),
        ([{"process": "orders.pid"}], "checks[0].process", "absolute path"),
        ([{"process": 0}], "checks[0].process", "from 1"),
        ([{"process": True}], "checks[0].process", "an integer"),
    ],
)
def test_an_error_names_the_field_and_the_check(given: object, field: str, word: str) -> None:
    """An error names the field and the number of the check, so you need not search the list."""
    with pytest.raises(BadInput, match=word.replace("(", r"\(")) as caught:
        read_checks(given)
    assert caught.value.field is not None
    assert caught.value.field.startswith(field)


@pytest.mark.parametrize(
    "wrong",
    [
        {"http": "http://ops:swordfish@orders.example/caf\u00e9"},
        {"http": "http://ops:swordfish@orders.example:port/"},
        {"http": "http://ops:sword/fish:swordfish@orders.example/"},
        {"http": "ops:swordfish@orders.example/up"},
        {"http": "/up", "headers": {"X-Token": "swordfish\u00e9"}},
    ],
)
def test_a_refusal_shows_no_password(wrong: dict[str, Any]) -> None:
    """Errors go to logs, which more people can read than the definition."""
    with pytest.raises(BadInput) as caught:
        read_check(wrong)
    assert "swordfish" not in str(caught.value)
