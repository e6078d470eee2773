"""The variables for proxies that a sidecar reads, and those that it gives its program."""

import re

import pytest

from gossamer.cli.envoy.proxy_variables import (
    ForwardProxy,
    outside_names,
    read_outside,
    variables_for,
)

OUTBOUND, URL = ("127.0.0.1", 15001), "http://127.0.0.1:15001"


def test_both_spellings_are_set_and_own_exceptions_stay():
    found = variables_for(("0.0.0.0", 15001), {"no_proxy": "db, localhost", "NO_PROXY": ".corp"})
    direct = "db,localhost,.corp,127.0.0.1,::1"
    assert found == {"http_proxy": URL, "HTTP_PROXY": URL, "no_proxy": direct, "NO_PROXY": direct}


@pytest.mark.parametrize(
    ("given", "name", "value"),
    [
        ({"NO_PROXY": "*"}, "no_proxy", "*"),
        ({"https_proxy": "http://corp:1"}, "grpc_proxy", URL),
        ({"https_proxy": "http://corp:1"}, "https_proxy", None),
        ({"https_proxy": "http://corp:1", "grpc_proxy": ""}, "grpc_proxy", None),
        ({"no_grpc_proxy": "db"}, "no_grpc_proxy", "db,localhost,127.0.0.1,::1"),
    ],
)
def test_other_variables_keep_their_meaning(given, name, value):
    assert variables_for(OUTBOUND, given).get(name) == value


@pytest.mark.parametrize(
    ("given", "proxy"),
    [
        ({}, None),
        ({"http_proxy": "a:1", "HTTP_PROXY": "b:2"}, ForwardProxy(("a", 1))),
        ({"http_proxy": "", "HTTP_PROXY": "http://b/"}, ForwardProxy(("b", 80))),
        ({"ALL_PROXY": "https://u:%40@[::2]"}, ForwardProxy(("::2", 443), True, "Basic dTpA")),
        ({"http_proxy": "http://localhost:15001"}, None),
    ],
)
def test_the_proxy_of_a_company_is_read(given, proxy):
    assert read_outside(OUTBOUND, given)[:2] == (proxy, proxy)


@pytest.mark.parametrize("url", ["socks5://me:secret@corp:1", "http://me:secret@corp:x", "://"])
def test_a_proxy_that_envoy_cannot_use_is_named_without_its_password(url, capsys):
    assert read_outside(OUTBOUND, {"HTTP_PROXY": url}).requests is None
    said = capsys.readouterr().err
    assert "HTTP_PROXY" in said
    assert "secret" not in said


@pytest.mark.parametrize(
    ("entry", "direct", "proxied"),
    [
        ("", "localhost:1 127.0.0.9 [::1]:80", "localhost.example.com 128.0.0.1"),
        (".corp.com", "corp.com A.Corp.com:81", "acorp.com corp.com.evil.org a.corpxcom"),
        ("*.corp.com", "a.corp.com", "acorp.com"),
        ("corp.com:80", "corp.com corp.com:80", "corp.com:8080"),
        ("172.16.0.0/12", "172.16.0.1 172.31.255.1:81", "172.32.0.1 172.16.0.1.evil.org"),
        ("fd00:0::1", "[fd00::1]:81", "[fd00::11]"),
        ("*", "example.com", ""),
    ],
)
def test_exceptions_of_the_proxy(entry, direct, proxied):
    patterns = read_outside(OUTBOUND, {"no_proxy": entry}).direct
    hosts = f"{direct} {proxied}".split()
    assert [e for e in hosts if any(re.fullmatch(each, e) for each in patterns)] == direct.split()


@pytest.mark.parametrize(
    ("resolver", "names"),
    [
        ("nameserver 10.0.0.2", "wiki,db,cache"),
        ("nameserver 127.0.0.11\nsearch .\noptions ndots:0", "*"),
        ("nameserver 127.0.0.11\nsearch corp.example", "wiki,db,cache"),
    ],
)
def test_names_without_a_dot_that_mean_outside_hosts(tmp_path, resolver, names):
    (tmp_path / "resolv.conf").write_text(resolver)
    (tmp_path / "hosts").write_text("::1 localhost\n\n10.0.0.3 db.corp DB cache # old\n# 1.1.1.1 x")
    assert outside_names({"no_proxy": "wiki:80,.corp,*,::1"}, tmp_path) == names
