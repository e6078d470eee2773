"""Invalid registrations, from empty to hostile, in JSON and in XML."""

import json
from typing import Any

import pytest
from vendors.eureka import Client, as_xml, instance

from gossamer.peers import Peer

UNREADABLE = b'{"error":"cannot parse request body"}'


def without(*names: str, **others: Any) -> dict[str, Any]:
    return {name: value for name, value in instance(**others).items() if name not in names}


# Documents for both JSON and XML, and the beginning of the answer.
DOCUMENTS: list[tuple[dict[str, Any], str]] = [
    ({}, "Missing instanceId"),
    (without("instanceId", "hostName"), "Missing instanceId"),
    (without("hostName"), "Missing hostname"),
    (instance(hostName=""), "Missing hostname"),
    (without("ipAddr"), "Missing ip address"),
    (without("app"), "Missing appName"),
    (instance(app="OTHERS"), "Mismatched appName, expecting ORDERS but was OTHERS"),
    (without("dataCenterInfo"), "Missing dataCenterInfo;"),
    (instance(dataCenterInfo={"@class": "x"}), "Missing dataCenterInfo Name"),
    (instance(port=65_536), "port must be an integer from 1 to 65535"),
    (instance(port="http"), "port must be"),
    (instance(port={"$": -2}), "port must be"),
    (instance(securePort={"$": 70_000, "@enabled": "true"}), "port must be"),
    (instance(instanceId="a/b"), "id must not contain '/'"),
    (instance(instanceId=".."), "id must not contain"),
    (instance(instanceId="x" * 1025), "id must have at most 1024 characters"),
    (instance(instanceId="or\u200bders"), "id must not contain the invisible character U+200B"),
    (instance(hostName="no host", ipAddr="300.0.0.1"), "address '300.0.0.1' is neither"),
    (
        instance(metadata={f"k{n}": "x" for n in range(1025)}),
        "metadata must have at most 1024 pairs",
    ),
    (instance(metadata={"k" * 1025: "x"}), "metadata key must have at most 1024 characters"),
    (instance(metadata={"key": "x" * 32_769}), "metadata value of key must have at most 32768"),
    (instance(metadata={f"k{n}": "x" * 1000 for n in range(58)}), "the instance has "),
    (instance(homePageUrl="http://" + "x" * 50_000), "The URLs, virtual addresses and data center"),
]

LETTERS = json.dumps({"instance": instance()}).encode()
JSON = [
    b"",
    b" \n ",
    b"null",
    b"17",
    b'"instance"',
    b"[]",
    b"{}",
    b'{"instance": null}',
    b'{"instance": [1]}',
    b'{"instances": {"instanceId": "x"}}',
    LETTERS[:-1],
    LETTERS + b"}",
    LETTERS.replace(b"ORDERS", b"\xff\xfe"),
    LETTERS.replace(b"8080,", b"9" * 5000 + b",", 1),
    b"[" * 30_000,
    b'{"instance":' * 3000,
]

PLAIN = as_xml({"instance": instance()})
BOMB = (
    b'<!DOCTYPE instance [<!ENTITY a "lol"><!ENTITY b "&a;&a;&a;&a;&a;&a;&a;&a;">'
    b'<!ENTITY c "&b;&b;&b;&b;&b;&b;&b;&b;">]><instance><instanceId>&c;</instanceId></instance>'
)
XML = [
    b"<",
    b"<instance>",
    PLAIN[:-3],
    PLAIN + PLAIN,
    b"<!-- only this -->",
    b"<instances/>",
    b'<x:instance xmlns:x="urn:x"/>',
    b"<instance><instanceId>&unknown;</instanceId></instance>",
    b'<?xml version="1.0" encoding="none"?>' + PLAIN,
    b"<instance><instanceId>\x00</instanceId></instance>",
    b"<instance>" + b"<a>" * 9000,
    b"<instance>" + b"<a/>" * 9000 + b"</instance>",
    b"<instance>" + b"<a>" * 8 + b"</a>" * 8 + b"</instance>",
    BOMB,
    b'<!DOCTYPE instance SYSTEM "http://127.0.0.1:1/x.dtd"><instance/>',
    b'<!DOCTYPE x [<!ENTITY e SYSTEM "file:///etc/passwd">]><instance><app>&e;</app></instance>',
    b'<!DOCTYPE x [<!ENTITY % p SYSTEM "file:///etc/passwd"> %p;]><instance/>',
]


@pytest.mark.long
async def test_bad_bodies_get_their_documented_reply_and_change_nothing(
    both: tuple[Client, Client], peer: Peer
) -> None:
    """All unreadable bodies get the same answer; a wrong field gets a sentence about it."""
    await both[0].register(instance(2))
    before, index = await both[0].read("/apps"), peer.index(None)
    for body in (*JSON, *XML):
        reply = await both[0].ask("POST", "/apps/ORDERS", body)
        assert (reply.status, reply.body) == (400, UNREADABLE), body[:80]
        assert reply.headers["content-type"] == "application/json"
    for document, words in DOCUMENTS:
        for client in both:
            reply = await client.ask("POST", "/apps/ORDERS", {"instance": document})
            assert reply.status in {400, 413}, (words, reply)
            assert reply.body.decode().startswith(words), (words, reply.body)
            assert reply.headers["content-type"].startswith("text/plain")
    assert peer.index(None) == index
    assert await both[0].read("/apps") == before


async def test_a_body_beyond_the_limit_is_not_read(both: tuple[Client, Client], peer: Peer) -> None:
    """A client that sends too large a body gets 413, with a text that Eureka clients can read."""
    reply = await both[0].ask("POST", "/apps/ORDERS", b" " * 70_000)
    assert reply.status == 413
    assert reply.body.startswith(b"The body has more than 65536 bytes; register")


@pytest.mark.parametrize(
    "said",
    [
        {"dataCenterInfo": {"name": "Marsian", "extra": {"deep": [1]}}},
        {"port": {"$": 8080, "@enabled": "true", "extra": 1}},
        {"metadata": {"@class": "x.Y", "nested": {"a": 1}, "list": [1], "none": None, "n": 1}},
        {"countryId": "abc", "lastDirtyTimestamp": "soon", "leaseInfo": [1]},
        {"leaseInfo": {"durationInSecs": -5, "renewalIntervalInSecs": {"a": 1}}},
        {"status": "FINE", "vipAddress": ["a"], "homePageUrl": {"a": 1}, "unknown": {"a": 1}},
    ],
)
async def test_what_breaks_javas_clients_is_cleaned(
    both: tuple[Client, Client], said: dict[str, Any]
) -> None:
    """One value that Java clients cannot read would cost them the whole registry."""
    await both[0].register(instance(**said))
    ((_, shown),) = (await both[0].instances()).items()
    usual = {"actionType", "appGroupName", "lastUpdatedTimestamp"}
    assert shown.keys() <= instance().keys() | usual
    assert shown["dataCenterInfo"].keys() == {"@class", "name"}
    assert shown["dataCenterInfo"]["name"] in {"MyOwn", "Netflix"}
    assert shown["port"].keys() == {"$", "@enabled"}
    assert isinstance(shown["countryId"], int)
    assert shown["lastDirtyTimestamp"].isdigit()
    assert all(isinstance(value, int) for value in shown["leaseInfo"].values())
    assert all(isinstance(value, str) for value in shown["metadata"].values())
    assert not {"nested", "list", "none"} & shown["metadata"].keys()
