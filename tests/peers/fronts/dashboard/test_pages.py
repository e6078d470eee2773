"""The dashboard in a real browser, with a peer's answers from the test."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

pytest.importorskip("playwright")

from playwright.sync_api import Browser, Page, Route, expect
from real.browser import browser

from gossamer.peers import Reason
from gossamer.peers.fronts import dashboard
from gossamer.peers.model.regions import RegionInfo

__all__ = ["browser"]

pytestmark = [pytest.mark.processes, pytest.mark.extras]

PAGES = Path(dashboard.__file__).parent / "pages"
SITE = "http://peer.test/"
NOW = "2026-03-05T14:07:09.000Z"
LONG = "the disk is being replaced; Ana says when the shop may use this instance again " * 4

Opener = Callable[..., Page]


@pytest.fixture
def show(browser: Browser) -> Iterator[Opener]:
    """Open a view of a peer with these answers; no request reaches the network."""
    contexts = []

    def open_view(
        view: str, answers: dict[str, Any], width: int = 1200, locale: str = "en"
    ) -> Page:
        def answer(route: Route) -> None:
            path = route.request.url.removeprefix(SITE).partition("?")[0]
            if path == "v1/events":  # a stream; the page requests it again when it ends
                is_first = "last-event-id" not in route.request.headers
                route.fulfill(body=answers.get(path, "") if is_first else "")
            elif path == "v1/overview":
                route.fulfill(json=overview(answers))
            elif path in answers:
                route.fulfill(json=answers[path])
            elif path.startswith(("v1/", "health/")):
                route.fulfill(status=404, json={"error": "There is no such thing."})
            else:
                route.fulfill(path=PAGES / (path.removeprefix("dashboard/") or "index.html"))

        context = browser.new_context(
            viewport={"width": width, "height": 800}, locale=locale, timezone_id="UTC"
        )
        contexts.append(context)
        page = context.new_page()
        page.clock.set_fixed_time(NOW)
        page.route("**", answer)
        page.goto(f"{SITE}#/{view}")
        expect(page.locator("main h1")).to_be_visible()
        return page

    yield open_view
    for each in contexts:
        each.close()


def mesh(**more: Any) -> dict[str, Any]:
    """Return the answers that every view needs, and these further ones."""
    info = {
        "name": "p1", "root": "aa", "joined": True, "members": {"alive": 2}, "reasons": [],
        "preserved": [], "version": "1", "cluster": "c", "address": "10.0.0.1:7940", "zone": None,
        "uptime": 5, "maintenance": None, "lost_services": [], "unreachable_services": [],
    }  # fmt: skip
    answers = {
        "v1/info": info,
        "v1/members": {"members": []},
        "v1/services": {"services": [], "unverified": {}},
        "v1/convergence": {"samples": []},
    }
    return answers | {f"v1/{name}": answer for name, answer in more.items()}


def overview(answers: dict[str, Any]) -> dict[str, Any]:
    """Return the state of the page that agrees with these answers."""
    services = answers["v1/services"]
    rows = {
        "members": answers["v1/members"]["members"],
        "services": [
            each | {"unverified": services["unverified"].get(each["name"], 0)}
            for each in services["services"]
        ],
    }
    lists = {name: {"whole": True, "removed": [], "changed": each} for name, each in rows.items()}
    rest = {"problems": [], "problem_count": 0, "caller": {"name": None, "scopes": None}}
    return {"version": "1", "info": answers["v1/info"], **rest, **lists}


def events(*moments: str) -> dict[str, Any]:
    """Return the summary of a peer with an event at each of these times, the latest last."""
    line = {"severity": "info", "events": 1, "parts": [{"text": "x"}]}
    return {"lines": [{**line, "id": at, "at": at} for at in moments[::-1]], "total": len(moments)}


def instance(id: str, **more: Any) -> dict[str, Any]:
    """An instance as a peer shows it."""
    return {
        "service": "shop", "id": id, "address": "10.0.0.7", "port": 8080, "status": "UP",
        "own_status": "UP", "tags": [], "metadata": {}, "weight": 1, "zone": None, "owner": "p1",
        "verified": True, "registered_at": NOW, "ports": {}, **more,
    }  # fmt: skip


def is_one_line(page: Page, selector: str) -> bool:
    """Whether the text of each such element is in one line."""
    heights = page.eval_on_selector_all(
        selector, "all => all.map(each => [...each.getClientRects()].length)"
    )
    return len(heights) > 0 and max(heights) == 1


@pytest.mark.parametrize("width", [320, 800, 1200])
def test_a_long_reason_leaves_the_columns_their_width(show: Opener, width: int) -> None:
    """Ids and addresses stay in one piece, and no page is wider than its window."""
    override = {"status": "DOWN", "by": "p1", "reason": LONG}
    found = [instance("shop-1", status="DOWN", override=override), instance("shop-2")]
    zones = [{"zone": None, "statuses": {"UP": 1, "DOWN": 1}, "unverified": 0}]
    answers = {
        "summary/shop": {"reasons": [], "zones": zones},
        "instances": {"found": 2, "instances": found},
    }
    page = show("services/shop", mesh(**answers), width)
    expect(page.locator("main")).to_contain_text(LONG.strip())
    assert is_one_line(page, "td strong, td code, td time, td .status")
    assert page.evaluate("document.documentElement.scrollWidth") <= width


@pytest.mark.parametrize("locale", ["en-US", "ar-EG", "th-TH", "de-DE"])
def test_times_are_the_same_in_every_country(show: Opener, locale: str) -> None:
    """Times have 24 hours, a date only if it is not today's, and stay on one line."""
    moments = ("2026-02-03T04:05:06Z", "2026-03-05T13:00:01Z")
    page = show("events", mesh(**{"events/summary": events(*moments)}), 320, locale)
    expect(page.locator("time")).to_have_text(["13:00:01", "2026-02-03 04:05:06"])
    assert is_one_line(page, "time")


def test_a_member_that_left_is_not_lost(show: Opener) -> None:
    """Members that left count neither as unreachable nor as part of the mesh."""
    statuses = {"p1": "alive", "p2": "left", "p3": "dead", "p4": "left"}
    members = [{"name": name, "status": status, "root": "aa"} for name, status in statuses.items()]
    answers = mesh(members={"members": members})
    answers["v1/info"]["members"] = {"alive": 1, "dead": 1, "left": 2}
    page = show("overview", answers)
    figure = page.locator("a.figure", has_text="Members")
    expect(figure).to_contain_text("1 of 2 alive")
    expect(figure.locator(".status")).to_have_text(["1 unreachable"])
    expect(page.locator(".mesh-member[data-state=left]")).to_have_count(2)


def test_a_service_across_a_partition_is_not_all_green(show: Opener) -> None:
    """During a partition, instances that count as `UP` may be unverified, and the page says so."""
    service = {"name": "shop", "instances": 3, "up": 3, "statuses": {"UP": 3}}
    answers = mesh(services={"services": [service], "unverified": {"shop": 2}})
    listed = service | {"unverified": 2, "matching": 3, "matches": []}
    listed |= {"zones": [], "tags": [], "zone_count": 0, "tag_count": 0}
    answers["v1/instances/by-service"] = {"services": [listed], "found": 1, "total": 1, "offset": 0}
    page = show("overview", answers)
    figure = page.locator("a.figure", has_text="Instances")
    expect(figure).to_contain_text("3 of 3 UP")
    expect(figure).to_contain_text("2 unverified")
    page.get_by_role("navigation").get_by_role("link", name="Services").click()
    row = page.locator("tr", has_text="shop")
    expect(row).to_contain_text("3 of 3 UP")
    expect(row).to_contain_text("2 unverified")
    expect(row.get_by_role("img")).to_have_accessible_name("1 UP, 2 unverified")


def test_the_picture_leads_to_the_services_of_a_lost_region(show: Opener) -> None:
    lost = Reason("region-lost", "the region ap is lost")
    regions = [
        RegionInfo("eu", own=True),
        RegionInfo("us", rtt=0.08, age=0),
        RegionInfo("ap", "lost", age=125, reasons=(lost,)),
    ]
    service = {"name": "shop", "instances": 3, "up": 3, "statuses": {"UP": 3}}
    answers = mesh(services={"services": [service], "unverified": {"shop": 3}})
    answers["v1/info"]["regions"] = [each.to_json() for each in regions]
    page = show("mesh", answers)
    links = page.get_by_role("group", name="Regions").get_by_role("listitem")
    expect(links).to_have_text(["80 msus up current", "ap lost 2 min old"])
    links.last.get_by_role("link").click()
    row = page.locator("tr", has_text="shop")
    expect(row.get_by_role("img")).to_have_accessible_name("3 unverified")
