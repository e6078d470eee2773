"""Requests that real clients sent to a real Eureka server, repeated at a peer."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import trio
from trio.testing import MockClock
from vendors.eureka import Client

LIFE = Path(__file__).parents[3] / "support" / "vendors" / "eureka_life.json"


def values(document: Any, path: str = "") -> Iterator[tuple[str, object]]:
    """Yield each value of a document with its path."""
    if isinstance(document, ElementTree.Element):
        for name, value in document.attrib.items():
            yield f"{path}/{document.tag}@{name}", value
        if len(document) == 0:
            yield f"{path}/{document.tag}", (document.text or "").strip()
        for child in document:
            yield from values(child, f"{path}/{document.tag}")
    elif isinstance(document, dict | list):
        pairs = document.items() if isinstance(document, dict) else enumerate(document)
        for key, value in pairs:
            yield from values(value, f"{path}/{key}")
    else:
        yield path, document


def read(body: str) -> dict[str, object]:
    """Return the values of an answer that both servers must agree on."""
    if not body:
        return {}
    document = ElementTree.fromstring(body) if body.startswith("<") else json.loads(body)
    return {
        place: value
        for place, value in values(document)
        if not place.endswith(("imestamp", "versions__delta"))
    }


async def test_a_peer_answers_real_clients_as_eureka_does(
    both: tuple[Client, Client], autojump_clock: MockClock
) -> None:
    """All fields agree, except after an override ends: a peer then restores the instance's status.

    Eureka's server has lost that status; it shows `UNKNOWN` and makes the client register again.
    """
    forgotten = False
    for said in json.loads(LIFE.read_text()):
        await trio.sleep(0.2)
        body = said["body"].encode() or None
        reply = await both[0].wire.ask(said["method"], said["path"], body, **said["headers"])
        if said["method"] == "POST":
            forgotten = False
        if forgotten and said["method"] == "PUT":
            assert (said["status"], reply.status) == (404, 200)
            continue
        assert reply.status == said["status"], said
        if said["method"] == "GET":
            ours, theirs = read(reply.body.decode()), read(said["answer"])
            differs = {name for name in ours.keys() | theirs if ours.get(name) != theirs.get(name)}
            assert forgotten or not differs, said
            assert all(name.endswith(("/status", "hashcode")) for name in differs), said
        forgotten |= said["method"] == "DELETE" and "/status?" in said["path"]
