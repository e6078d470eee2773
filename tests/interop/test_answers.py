"""A real Eureka server and a peer get the same requests; the tests compare the responses by field.

Every difference is in differences.toml, or has its reason beside it here.
"""

import json
import re
from collections.abc import Iterator, Mapping
from http.client import HTTPConnection
from itertools import product
from typing import Any, Final, NamedTuple
from xml.etree import ElementTree as ET

import pytest
from manual import known_differences
from real.processes import peers_in
from vendors.eureka import as_xml
from vendors.eureka_programs import ROOT, Spring

LIFE: Final = ROOT / "tests" / "support" / "vendors" / "eureka_life.json"

JSON: Final = {"Accept": "application/json"}
COMPACT: Final = {**JSON, "X-Eureka-Accept": "compact"}
INSTANCE: Final = {
    "instanceId": "one",
    "hostName": "localhost",
    "app": "BOOKS",
    "ipAddr": "127.0.0.1",
    "status": "UP",
    "port": {"$": 80, "@enabled": "true"},
    "dataCenterInfo": {
        "@class": "com.netflix.appinfo.InstanceInfo$DefaultDataCenterInfo",
        "name": "MyOwn",
    },
    "vipAddress": "books,novels",
    "secureVipAddress": "books",
    "metadata": {"shelf": "3"},
}
# A time in milliseconds, which always differs between two servers.
_TIME = re.compile(r"\d{13,}")


class Said(NamedTuple):
    """A request."""

    method: str
    path: str
    headers: Mapping[str, str]
    body: str = ""


class Answer(NamedTuple):
    """A response."""

    status: int
    type: str | None
    body: str


def recorded() -> Iterator[Said]:
    """Yield the recorded requests of real clients, with leases that outlast this test."""
    for each in json.loads(LIFE.read_text()):
        body = re.sub(r'("durationInSecs": ?"?)\d+', r"\g<1>90", each["body"])
        yield Said(each["method"], each["path"], each["headers"], body)


def register(**changes: Any) -> Said:
    """Return the registration of an instance with other values; None removes a field."""
    instance = {name: value for name, value in {**INSTANCE, **changes}.items() if value}
    body = json.dumps({"instance": instance})
    return Said("POST", "/eureka/apps/BOOKS", {"Content-Type": "application/json"}, body)


def by_hand() -> Iterator[Said]:
    """Yield requests that the recorded clients did not send, some of them with mistakes."""
    yield register()
    for headers in ({}, JSON, COMPACT):
        for path in ("apps", "apps/BOOKS", "apps/BOOKS/one", "instances/one", "apps/delta"):
            yield Said("GET", f"/eureka/{path}", headers)
        for path in ("vips/novels", "vips/none", "svips/books", "svips/none"):
            yield Said("GET", f"/eureka/{path}", headers)
        for path in ("apps/NONE", "apps/BOOKS/none", "instances/none"):
            yield Said("GET", f"/eureka/{path}", headers)
    for name in INSTANCE:
        yield register(**{name: None})
    yield register(app="MAPS")
    for path, query in (
        ("one", ""),
        ("one", "?status=UP&lastDirtyTimestamp=1"),
        ("one", "?status=UP&lastDirtyTimestamp=9999999999999"),
        ("none", ""),
        ("one/metadata", "?colour=red"),
        ("none/metadata", "?colour=red"),
        ("one/status", "?value=CLOSED"),
        ("one/status", "?value=DOWN"),
        ("one/status", "?value=UP"),
        ("none/status", "?value=DOWN"),
    ):
        yield Said("PUT", f"/eureka/apps/BOOKS/{path}{query}", {})
        yield Said("GET", "/eureka/apps/BOOKS/one", JSON)
    yield Said("DELETE", "/eureka/apps/BOOKS/one/status?value=UP", {})
    yield Said("GET", "/eureka/apps/BOOKS/one", JSON)
    for path in ("none/status", "one", "one"):
        yield Said("DELETE", f"/eureka/apps/BOOKS/{path}", {})
    yield Said("GET", "/eureka/apps/delta", JSON)


def ask(netloc: str, said: Said) -> Answer:
    """Return the response of the server at `netloc`."""
    connection = HTTPConnection(netloc, timeout=30)
    try:
        connection.request(said.method, said.path, said.body or None, dict(said.headers))
        answer = connection.getresponse()
        return Answer(answer.status, answer.getheader("Content-Type"), answer.read().decode())
    finally:
        connection.close()


def fields(answer: Answer) -> dict[str, str]:
    """Return each value of a document by its path, with the names of instances and applications."""
    if not answer.body or answer.status >= 400:
        return {}
    if answer.type == "application/xml":
        return dict(_in_xml(ET.fromstring(answer.body), ""))
    return dict(_in_json(json.loads(answer.body), ""))


def _name(item: Mapping[str, Any]) -> str:
    return str(item.get("instanceId") or item.get("hostName") or item["name"])


def _in_json(value: Any, path: str) -> Iterator[tuple[str, str]]:
    match value:
        case dict():
            for name, item in value.items():
                yield from _in_json(item, f"{path}.{name}")
        case list():
            yield path, "a list"
            for item in value:
                yield from _in_json(item, f"{path}[{_name(item)}]")
        case _:
            yield path, _TIME.sub("a time", repr(value))


def _in_xml(element: ET.Element, path: str) -> Iterator[tuple[str, str]]:
    named = f"{path}.{element.tag}"
    if element.tag in ("application", "instance"):
        named += f"[{_name({child.tag: child.text for child in element})}]"
    for attribute, value in element.items():
        yield f"{named}@{attribute}", value
    if not len(element):
        yield named, _TIME.sub("a time", (element.text or "").strip())
    for child in element:
        yield from _in_xml(child, named)


def differences(said: Said, theirs: Answer, ours: Answer) -> Iterator[str]:
    """Yield the differences between two responses, in the words of differences.toml."""
    if theirs.status != ours.status:
        segments = said.path.partition("?")[0].split("/")[2:]
        if segments[0] == "apps" and segments[1:] != ["delta"]:
            segments[1:3] = ["APP", "ID"][: len(segments) - 1]
        yield f"{said.method} /{'/'.join(segments)}"
        return
    if theirs.body and theirs.status < 300 and theirs.type != ours.type:
        yield "Content-Type"
    wanted, found = fields(theirs), fields(ours)
    for path in sorted(wanted.keys() | found.keys()):
        if wanted.get(path) != found.get(path):
            yield re.sub(r"\[.*?\]|^\.", "", path).rpartition(".")[2]


# The reason for each difference.
Reasons = Mapping[str, str]

NEVER_UP: Final = {"serviceUpTimestamp": "a registration has one time, whatever its status"}
LENIENT: Final = {"POST /apps/APP": "the peer understands it, and other programs send it"}
AMAZON: Final = {
    "@class": "com.netflix.appinfo.AmazonInfo",
    "name": "Amazon",
    "metadata": {"instance-id": "i-1", "availability-zone": "us-1a"},
}

VALUES: Final[list[tuple[dict[str, Any], Reasons]]] = [
    ({}, {}),
    ({"status": None}, {}),
    ({"status": "STARTING"}, NEVER_UP),
    ({"status": ""}, NEVER_UP),
    ({"status": "FINE"}, NEVER_UP),
    ({"status": "up"}, {**NEVER_UP, "status": "small letters mean the same, as there in XML"}),
    ({"overriddenStatus": None}, {}),
    ({"overriddenStatus": "OUT_OF_SERVICE"}, NEVER_UP),
    ({"port": None}, {}),
    ({"port": 8080}, LENIENT),
    ({"port": {"$": "8080", "@enabled": "true"}}, {}),
    ({"port": {"$": 8080}}, {}),
    ({"port": {"$": 8080, "@enabled": "false"}}, {}),
    ({"securePort": {"$": 8443, "@enabled": "true"}}, {}),
    (
        {
            "securePort": {"$": 8443, "@enabled": "true"},
            "port": {"$": 8080, "@enabled": "false"},
        },
        {},
    ),
    ({"countryId": None}, {}),
    ({"countryId": "49"}, {}),
    ({"metadata": None}, {}),
    ({"metadata": {}}, {}),
    ({"metadata": {"shelf": None}}, {"shelf": "no text is none", "@class": "so the map is empty"}),
    ({"metadata": {"one": 1, "half": 0.5, "true": "true"}}, {}),
    ({"metadata": {"a b": "x", "_$": "y", "é": "ü<&>"}}, {}),
    ({"leaseInfo": None}, {}),
    ({"leaseInfo": {"durationInSecs": 0}}, {}),
    ({"leaseInfo": {"renewalIntervalInSecs": -1, "durationInSecs": -1}}, {}),
    ({"leaseInfo": {"renewalIntervalInSecs": "20", "durationInSecs": "60"}}, {}),
    ({"leaseInfo": {"durationInSecs": 600}}, {}),
    ({"vipAddress": None}, {}),
    ({"vipAddress": ""}, {}),
    ({"vipAddress": "Maps,atlases"}, {}),
    ({"secureVipAddress": None}, {}),
    ({"homePageUrl": "http://localhost/books?a=1&b=2"}, {}),
    ({"statusPageUrl": ""}, {}),
    ({"healthCheckUrl": None}, {}),
    ({"secureHealthCheckUrl": "https://localhost/health"}, {}),
    ({"sid": "na"}, {}),
    ({"sid": "7"}, {}),
    ({"appGroupName": "paper"}, {"appGroupName": "it stays as it is, as there in XML"}),
    ({"asgName": "paper-1"}, {}),
    ({"isCoordinatingDiscoveryServer": "true"}, {}),
    ({"lastDirtyTimestamp": None}, {}),
    ({"lastDirtyTimestamp": "12"}, {}),
    ({"lastUpdatedTimestamp": "5"}, {}),
    ({"actionType": "DELETED"}, {}),
    ({"hostName": "[fd00::5]"}, {}),
    ({"hostName": "fd00::5"}, {}),
    ({"ipAddr": "fd00::5"}, {}),
    ({"hostName": "the shop"}, {}),
    ({"instanceId": "Shop:8080"}, {}),
    ({"app": "books"}, {}),
    ({"dataCenterInfo": AMAZON}, {}),
    ({"dataCenterInfo": {**INSTANCE["dataCenterInfo"], "name": "Netflix"}}, {}),  # type: ignore[dict-item]
    ({"dataCenterInfo": {"name": "MyOwn"}}, LENIENT),
    ({"unknown": "x"}, {}),
]

STATUSES: Final = ("UP", "DOWN", "STARTING", "OUT_OF_SERVICE", "UNKNOWN")


@pytest.fixture(scope="module")
def both(eureka: Spring, tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, str]]:
    """Yield the addresses of a real Eureka server and of a peer."""
    with peers_in(tmp_path_factory.mktemp("peers")) as peers:
        yield f"127.0.0.1:{eureka.port}", peers.start("peer").http


def compare(both: tuple[str, str], said: Said) -> tuple[set[str], str]:
    """Return the differences between the responses to a request, and both responses."""
    theirs, ours = (ask(netloc, said) for netloc in both)
    return set(differences(said, theirs, ours)), f"{said}\n   {theirs}\n   {ours}"


def test_peers_answer_as_a_real_eureka_server(both: tuple[str, str]) -> None:
    """differences.toml lists exactly the differences that exist."""
    seen: dict[str, str] = {}
    for said in [*recorded(), *by_hand()]:
        found, answers = compare(both, said)
        for each in found:
            seen.setdefault(each, f"{each}: {answers}")
    listed = known_differences("eureka.md")
    unlisted = [seen[each] for each in sorted(seen.keys() - listed)]
    assert not unlisted, "\n".join(unlisted)
    assert not listed - seen.keys(), "these answers do not differ"


@pytest.mark.parametrize("language", ["json", "xml"])
def test_each_value_of_an_instance_comes_back_as_from_a_real_server(
    both: tuple[str, str], language: str
) -> None:
    """Even unusual values come back; `VALUES` has the reason for each difference."""
    wrong = []
    for changes, reasons in VALUES:
        if language == "xml" and (reasons or None in changes.values()):
            continue
        document = {"instance": {**INSTANCE, "instanceId": "odd", **changes}}
        instance = document["instance"]
        body = as_xml(document) if language == "xml" else json.dumps(document).encode()
        headers = {"Content-Type": f"application/{language}"}
        one = f"/eureka/apps/BOOKS/{instance['instanceId']}"
        found, answers = compare(both, Said("POST", "/eureka/apps/BOOKS", headers, body.decode()))
        if not found:
            found, answers = compare(both, Said("GET", one, {"Accept": f"application/{language}"}))
        for netloc in both:
            ask(netloc, Said("DELETE", one, {}))
        if found != reasons.keys():
            wrong.append(f"{sorted(found)} and not {sorted(reasons)}: {changes}, {answers}")
    assert not wrong, "\n".join(wrong)


def test_statuses_follow_each_other_as_at_a_real_server(both: tuple[str, str]) -> None:
    """Each status with each override, through heartbeats, a registration and the clearing."""
    wrong = []
    for number, (own, override) in enumerate(product(STATUSES, STATUSES)):
        reasons = dict(why_statuses_differ(own, override))
        one = f"/eureka/apps/BOOKS/{own}-{override}"
        changed = 1769860800000 + 10 * number
        for said in (
            register(instanceId=f"{own}-{override}", status=own, lastDirtyTimestamp=changed),
            Said("PUT", f"{one}/status?value={override}&lastDirtyTimestamp={changed}", {}),
            Said("PUT", f"{one}?status={own}&lastDirtyTimestamp={changed}", {}),
            register(instanceId=f"{own}-{override}", status=own, lastDirtyTimestamp=changed + 1),
            Said("DELETE", f"{one}/status?value={own}&lastDirtyTimestamp={changed + 1}", {}),
        ):
            for each in (said, Said("GET", one, JSON)):
                found, answers = compare(both, each)
                if not found <= reasons.keys():
                    wrong.append(f"{sorted(found - reasons.keys())}: {answers}")
    assert not wrong, "\n".join(wrong)


def why_statuses_differ(own: str, override: str) -> Iterator[tuple[str, str]]:
    """Yield the differences that an override may cause, each with its reason."""
    if own != "UP":
        yield from NEVER_UP.items()
        yield "status", "an override counts whatever the service says, until it is ended"
    if override == "UP":
        yield "overriddenStatus", "it would hide that the service is down"
    if override == own:
        yield "overriddenStatus", "it counts also when the service says something else later"
    if override == "UNKNOWN":
        yield "status", "that stands for no override, so that the service's own word counts"
        yield "PUT /apps/APP/ID", "no client needs to register again for that"
    if override in {"UP", "UNKNOWN", own}:
        yield "actionType", "an override that changes nothing is no change"
