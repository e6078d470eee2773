"""The history as lines for people: one cause is one line, and a burst hides no fault."""

from typing import Any

import pytest
from virtual.http_wire import Wire

from gossamer.peers import Peer
from gossamer.peers.fronts.native._event_groups import EventGroups
from gossamer.peers.model import EventFilter, HistoryEvent
from gossamer.peers.state.history import EventLog, Reader
from gossamer.peers.state.history._event_log import SPARED

SUMMARY = "/v1/events/summary"


def said(lines: Any) -> list[tuple[str, str]]:
    """Return the severity and the sentence of each line."""
    return [(each["severity"], "".join(part["text"] for part in each["parts"])) for each in lines]


def lines_of(*events: dict[str, Any]) -> list[tuple[str, str]]:
    """Return the lines of these events, the latest last; all members are in one zone."""
    groups = EventGroups()
    for number, fields in enumerate(events):
        groups.add(HistoryEvent(**{"id": f"a-{number}", "at": 0.0, "text": "x", **fields}))
    return said(each.to_json(lambda _: "west") for each in groups.lines.values())


def member(name: str, change: str, **more: Any) -> dict[str, Any]:
    """Return the fields of a member's event."""
    return {"kind": "member", "member": name, "change": change, **more}


def instance(service: str, name: object, change: str, **more: Any) -> dict[str, Any]:
    """Return the fields of an instance's event."""
    status = None if change == "ended" else "UP"
    fields = {"kind": "instance", "member": "h1", "service": service, "instance": str(name)}
    return {**fields, "change": change, "status": status, **more}


def test_a_host_that_dies_is_one_line() -> None:
    """The suspicion, the death and the ends of the instances have one cause."""
    ended = [instance(f"s{n % 8}", n, "ended", why="peer-died", at=6) for n in range(80)]
    assert lines_of(member("h1", "suspected"), member("h1", "died", at=5), *ended) == [
        ("error", "h1 was declared dead: 80 instances of 8 services were removed")
    ]


@pytest.mark.parametrize("count", [1, 20])
def test_instances_that_are_preserved_late_have_not_ended(count: int) -> None:
    """The line says how they are now, and that lookups lacked them."""
    ended = [instance(name, 1, "ended", why="peer-died", count=count) for name in "ab"]
    back = [instance(name, 1, "found", why="unverified", count=count) for name in "ab"]
    assert lines_of(member("h1", "died"), *ended, member("h2", "died"), *back) == [
        (
            "error",
            (
                f"h1 and h2 in west were declared dead: {2 * count} instances of a and b became"
                f" unverified ({2 * count} were missing for a moment)"
            ),
        )
    ]


def test_no_recovery_stands_above_a_partition_that_lasts() -> None:
    """The reason `loss` ends when the silent members are declared dead."""
    came, went = ({"kind": "peer", "change": x, "why": "loss"} for x in ("degraded", "recovered"))
    assert lines_of(member("h1", "suspected"), came, member("h1", "died", text="dead"), went) == [
        ("error", "dead")
    ]


def test_a_later_effect_does_not_move_the_time_of_a_death() -> None:
    """It has a line of its own."""
    ended = [instance("web", n, "ended", why="peer-died", at=60) for n in range(2)]
    assert lines_of(member("h1", "died"), *ended) == [
        ("error", "x"),
        ("error", "2 instances of web at h1 were removed with their peer"),
    ]


def test_a_false_alarm_is_one_line() -> None:
    """It shows how it ended."""
    assert lines_of(member("h1", "suspected"), member("h1", "returned", text="back")) == [
        ("ok", "back")
    ]


def test_an_instance_that_registers_again_as_down_is_a_failure() -> None:
    """It does not hide in the line of its registration."""
    down = {"why": "replaced", "status": "DOWN", "changed": {"status": ("UP", "DOWN")}}
    assert lines_of(instance("web", 1, "registered"), instance("web", 1, "changed", **down)) == [
        ("info", "x"),
        ("error", "x; it is DOWN"),
    ]


def test_a_zone_that_returns_is_one_line() -> None:
    """The line names the zone, and counts the instances that one event stands for."""
    back = [member(f"h{n}", "returned") for n in range(5)]
    found = [instance("web", n, "found", member=f"h{n}", count=20) for n in range(5)]
    assert lines_of(*back, *found) == [
        ("ok", "5 members in west are back: 100 instances of web were received")
    ]


def test_a_deploy_is_one_line_that_hides_no_failure() -> None:
    """New instances start and old ones go; one that fails meanwhile has its own line."""
    started = {"why": "reported", "changed": {"status": ("STARTING", "UP")}}
    steps = [
        step
        for n in range(3)
        for step in (
            instance("web", f"new{n}", "registered", status="STARTING", at=n * 10),
            instance("web", f"new{n}", "changed", **started, at=n * 10),
            instance("web", f"old{n}", "ended", why="deregistered", at=n * 10),
        )
    ]
    down = instance("web", "new2", "changed", why="reported", status="DOWN", at=21)
    assert lines_of(*steps, down) == [
        ("info", "3 instances of web at h1 were registered, 3 were deregistered"),
        ("error", "x"),
    ]


def test_a_burst_in_many_services_is_one_line_and_a_later_event_is_not_in_it() -> None:
    """Otherwise 500 services would fill the page."""
    burst = [instance(f"s{n % 500}", n, "registered") for n in range(1000)]
    assert lines_of(*burst, instance("s1", "late", "registered", at=10)) == [
        ("info", "1,000 instances of 500 services at h1 were registered"),
        ("info", "x"),
    ]


async def test_a_line_says_each_name_once_and_marks_it(wire: Wire, peer: Peer) -> None:
    """An id that the peer made repeats the service and the address, so it is left out."""
    owner = peer.name
    peer.register("seats-db", address="10.77.0.5", port=5432)
    (line,) = (await wire.get(f"{SUMMARY}?kind=instance")).json["lines"]
    assert line["parts"] == [
        {"text": "10.77.0.5:5432 of "},
        {"text": "seats-db", "service": "seats-db"},
        {"text": " was registered at "},
        {"text": owner, "member": owner},
    ]


async def test_a_line_grows_and_opens(wire: Wire, peer: Peer) -> None:
    """Each event counts once, however often you ask."""
    for count in (1, 2, 3):
        peer.register("web", port=count, id=f"web-{count}")
        (line,) = (await wire.get(f"{SUMMARY}?service=web")).json["lines"]
        assert line["events"] == count
    opened = (await wire.get(f"{SUMMARY}?service=web&line={line['id']}&last=2")).json
    assert [each["parts"][0]["text"] for each in opened["lines"]] == ["web-3", "web-2"]
    assert opened["total"] == 3


@pytest.mark.parametrize("query", ["q=Down+WEB", "severity=error", "important=true&kind=instance"])
async def test_filters_find_the_failure(wire: Wire, peer: Peer, query: str) -> None:
    """The search ignores the case and the order of words."""
    peer.register("web", port=1, id="web-1")
    await wire.get(SUMMARY)
    peer.report("web", "web-1", "DOWN")
    found = (await wire.get(f"{SUMMARY}?{query}")).json["lines"]
    assert said(found) == [("error", "web-1 reports DOWN")]


@pytest.mark.parametrize("field", ["severity", "kind", "last", "important"])
async def test_a_wrong_filter_is_refused(wire: Wire, field: str) -> None:
    """The answer names the field."""
    answer = await wire.get(f"{SUMMARY}?{field}=loud")
    assert (answer.status, answer.json["field"]) == (400, field)


@pytest.mark.long
async def test_a_fault_is_still_there_after_10000_registrations(wire: Wire, peer: Peer) -> None:
    """Both a page that was open before and a new one show it."""
    peer.register("web", port=1, id="web-1")
    await wire.get(f"{SUMMARY}?severity=error")
    peer.report("web", "web-1", "DOWN")
    await wire.get("/v1/info")
    for number in range(10_150):
        made = peer.register(f"s{number % 1000}", port=1 + number)
        if number < 151:  # the peer's limit is 10,000
            await wire.get("/health/live")
            peer.deregister(made.service, made.id)
    await wire.get("/v1/info")
    assert not peer.events(service="web")
    for query in ("severity=error", "important=true&service=web", "q=web"):
        found = (await wire.get(f"{SUMMARY}?{query}")).json["lines"]
        assert said(found) == [("error", "web-1 reports DOWN")]


def test_the_log_spares_causes_from_their_effects_and_says_what_it_lost() -> None:
    """Important events have bounds too: one for instances, and one for the others."""
    log = EventLog("a", 0.0, events=2)
    log.add(at=0, text="cause", **member("h1", "died", level="warning"))
    for number in range(SPARED + 12):
        log.add(at=0, text=str(number), **instance("web", number, "ended", why="peer-died"))

    def read(**place: Any) -> list[str]:
        reader = Reader(log, EventFilter(important=True), **place)
        return [
            each.kind if each.kind == "missed" else each.text for each in iter(reader.next, None)
        ]

    kept = ["cause", *map(str, range(10, SPARED + 12))]
    assert read() == kept
    assert read(last=5) == kept[-5:]
    assert read(since="a-0") == ["missed", *kept]
    assert read(since="a-20") == kept[10:]


async def test_an_id_that_contains_its_service_stays_whole(wire, peer):
    peer.register("web", id="web-copy of web 2", address="10.77.0.5", port=80)
    (line,) = (await wire.get(f"{SUMMARY}?kind=instance")).json["lines"]
    assert line["parts"][0] == {"text": "web-copy of web 2", "service": "web"}
