"""Sending an instance's document back, its stamp as ETag, and owners of the same id."""

from typing import Any

import pytest
import trio
from trio.testing import MockClock
from virtual.http_wire import Wire, open_peer_lab
from virtual.whole_peers import Town, until

from gossamer.peers import Peer

ORDERS = "/v1/services/orders"
ONE = ORDERS + "/instances/one"
FIELDS = {"port": 8080, "address": "10.0.0.5", "tags": ["v2"], "metadata": {"a": "b"}, "ttl": 60}


async def test_what_get_shows_can_be_put_back(
    wire: Wire, peer: Peer, autojump_clock: MockClock
) -> None:
    """Unchanged, the document changes nothing; with another value, it changes only that value."""
    await wire.ask("PUT", ONE, FIELDS)
    await wire.ask("PUT", ONE + "/report", {"status": "UP", "output": "200 OK"})
    shown = await wire.get(ONE)
    index = peer.index("orders")
    same = await wire.ask("PUT", ONE, shown.json)
    assert (same.status, same.json) == (200, shown.json)
    assert peer.index("orders") == index

    changed = await wire.ask("PUT", ONE, {**shown.json, "tags": ["v3"], "weight": 5})
    assert (changed.json["tags"], changed.json["weight"]) == (["v3"], 5)
    assert changed.json["registered_at"] == shown.json["registered_at"]
    lookup = (await wire.get(ORDERS)).json["instances"]
    assert lookup == [changed.json]


@pytest.mark.parametrize("ends", [False, True])
@pytest.mark.parametrize(
    ("edit", "expected"),
    [
        ({}, ("OUT_OF_SERVICE", "UP")),
        ({"status": "DOWN"}, ("OUT_OF_SERVICE", "DOWN")),
        ({"own_status": "STARTING"}, ("OUT_OF_SERVICE", "STARTING")),
    ],
)
async def test_an_override_does_not_become_the_own_status(
    wire: Wire,
    peer: Peer,
    edit: dict[str, Any],
    expected: tuple[str, str],
    ends: bool,
    autojump_clock: MockClock,
) -> None:
    """`status` in the document may be an operator's override.

    Sending it back must not make it the service's own status.
    """
    await wire.ask("PUT", ONE, FIELDS)
    await wire.ask("PUT", ONE + "/status", {"status": "OUT_OF_SERVICE"})
    shown = (await wire.get(ONE)).json
    if ends:
        await wire.ask("DELETE", ONE)
        expected = (expected[1], expected[1])
    put = (await wire.ask("PUT", ONE, {**shown, **edit})).json
    assert (put["status"], put["own_status"]) == expected


@pytest.mark.long
@pytest.mark.parametrize("change", [{"weight": 7}, {"port": 81}, {}])
@pytest.mark.parametrize("leaves", [False, True])
async def test_a_change_at_another_peer_does_not_outlive_the_process(
    town: Town, peer: Peer, change: dict[str, object], leaves: bool, autojump_clock: MockClock
) -> None:
    """A process's instance ends with it, even after its document was sent back at another peer."""
    other = await town.start(2)
    third = await town.start(3)
    other.register("orders", id="one", port=80)
    await until(lambda: peer.knows("orders") and third.knows("orders"), 5)
    async with open_peer_lab(peer) as lab:
        wire = lab.connect()
        shown = (await wire.get(ONE)).json
        put = await wire.ask("PUT", ONE, {**shown, **change})
        assert (put.status, {key: put.json[key] for key in change}) == (200, change)
    await until(lambda: third.find("orders", "one").to_json() == put.json, 5)
    if leaves:
        await other.leave()
    else:
        other.abort()
    await until(lambda: not peer.knows("orders") and not third.knows("orders"), 30)
    await trio.sleep(20)
    assert not peer.knows("orders")


async def test_what_a_registration_cannot_change_is_named(
    wire: Wire, peer: Peer, autojump_clock: MockClock
) -> None:
    """A PUT cannot change the override or the owner.

    With `If-None-Match: *`, it replaces nothing.
    """
    shown = (await wire.ask("PUT", ONE, FIELDS)).json
    override = {"status": "DOWN", "reason": None, "by": "me", "expires_at": None}
    for field, value in (("owner", "p9"), ("override", override)):
        reply = await wire.ask("PUT", ONE, {**shown, field: value})
        assert (reply.status, reply.json["field"]) == (400, field)
    assert (await wire.ask("PUT", ONE, FIELDS, If_None_Match="*")).status == 412
    assert (await wire.ask("PUT", ONE, FIELDS, If_None_Match="1")).status == 400
    assert (await wire.get(ONE)).json == shown
    assert (
        await wire.ask("PUT", ORDERS + "/instances/two", FIELDS, If_None_Match="*")
    ).status == 201


async def test_another_instance_cannot_be_put_here(
    wire: Wire, peer: Peer, autojump_clock: MockClock
) -> None:
    """The names in the body must match the path.

    A POST has no id in its path, so the body may have one.
    """
    for field in ("service", "id"):
        reply = await wire.ask("PUT", ONE, {**FIELDS, field: "two"})
        assert (reply.status, reply.json["field"]) == (400, field)
    assert not peer.knows("orders")
    posted = await wire.ask("POST", ORDERS + "/instances", {**FIELDS, "id": "two"})
    assert (posted.status, posted.json["id"]) == (201, "two")


async def test_a_change_can_ask_that_nothing_has_changed(
    wire: Wire, peer: Peer, autojump_clock: MockClock
) -> None:
    """A change with the ETag of a GET in `If-Match` gets 412 if the instance has changed since."""
    etag = (await wire.ask("PUT", ONE, FIELDS)).headers["etag"]
    assert (await wire.get(ONE)).headers["etag"] == etag
    assert etag == f'"{peer.find("orders", "one").stamp}"'
    changed = await wire.ask("PUT", ONE, {**FIELDS, "port": 81}, If_Match=etag)
    assert changed.status == 200
    tries: list[tuple[str, str, object]] = [
        ("PUT", ONE, FIELDS),
        ("DELETE", ONE, None),
        ("PUT", ONE + "/status", {"status": "DOWN"}),
        ("PUT", ONE + "/report", {"status": "DOWN"}),
        ("DELETE", ONE + "/status", None),
    ]
    for method, target, body in tries:
        reply = await wire.ask(method, target, body, If_Match=etag)
        assert (reply.status, reply.json["field"]) == (412, "stamp")
        assert peer.find("orders", "one").stamp == changed.headers["etag"].strip('"')
    for method, target, body in reversed(tries):
        etag = (await wire.get(ONE)).headers["etag"]
        assert (await wire.ask(method, target, body, If_Match=etag)).status == 200
        if target == ONE and method == "DELETE":
            assert (await wire.ask("PUT", ONE, FIELDS, If_Match=etag)).status == 412
            await wire.ask("PUT", ONE, FIELDS)


@pytest.mark.parametrize("given", ["abc", "W/1", '"', "", '"1", 2'])
async def test_a_condition_that_is_no_etag_is_refused(
    wire: Wire, peer: Peer, given: str, autojump_clock: MockClock
) -> None:
    """Ignoring it would make a change that the client wanted to prevent.

    `*` stands for any existing instance.
    """
    reply = await wire.ask("PUT", ONE, FIELDS, If_Match=given)
    assert (reply.status, reply.json["field"]) == (400, "If-Match")
    assert (await wire.ask("PUT", ONE, FIELDS, If_Match="*")).status == 412
    await wire.ask("PUT", ONE, FIELDS)
    assert (await wire.ask("DELETE", ONE, If_Match="*")).status == 200


async def test_two_services_with_one_id(town: Town, peer: Peer, autojump_clock: MockClock) -> None:
    """The 409 names the other owner.

    With `owner`, each service can read and end its own instance.
    """
    other = await town.start(2)
    await until(lambda: len(other.members()) == 2, 5)
    async with open_peer_lab(peer) as first, open_peer_lab(other) as second:
        old, new = first.connect(), second.connect()
        await old.ask("PUT", ONE, FIELDS)
        await new.ask("PUT", ONE, {**FIELDS, "port": 9090})
        await until(lambda: peer.find("orders", "one").port == 9090, 5)
        for target, body in (("/heartbeat", None), ("/report", {"status": "DOWN"})):
            reply = await old.ask("PUT", ONE + target, body)
            assert reply.status == 409
            assert {key: reply.json[key] for key in ("field", "owner", "address")} == {
                "field": "id", "owner": "p2", "address": "10.0.0.5:9090",
            }  # fmt: skip
        mine = await new.get(ONE + "?owner=p1")
        assert (mine.json["port"], mine.json["owner"]) == (8080, "p1")
        missing = await new.get(ONE + "?owner=p3")
        assert (missing.status, missing.json["field"]) == (404, "owner")

        ended = await old.ask("DELETE", ONE)
        assert (ended.json["port"], ended.json["owner"]) == (8080, "p1")
        assert (await old.ask("PUT", ONE + "/heartbeat")).status == 204
        ended = await old.ask("DELETE", ONE + "?owner=p2")
        assert (ended.json["port"], ended.json["owner"]) == (9090, "p2")
        assert (await old.get(ORDERS)).status == 404


async def test_who_registers_for_others_names_the_source(wire: Wire, peer: Peer) -> None:
    """A program that copies instances sets `source`; the service's own registration resets it."""
    copied = await wire.ask("PUT", ONE, {**FIELDS, "source": "import"})
    assert (copied.json["source"], peer.find("orders", "one").source) == ("import", "import")
    assert (await wire.ask("PUT", ONE, copied.json)).json == copied.json

    for word in ("process", "file"):  # the peer would deregister it
        refused = await wire.ask("PUT", ONE, {**FIELDS, "source": word})
        assert (refused.status, refused.json["field"]) == (400, "source")

    own = await wire.ask("PUT", ONE, FIELDS)
    assert (own.status, own.json["source"]) == (200, "http")
    assert own.json["stamp"] != copied.json["stamp"]
