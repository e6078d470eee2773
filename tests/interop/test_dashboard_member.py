"""The list of members and a member's page, in a real browser."""

import signal
from collections.abc import Iterator
from typing import Any

import pytest
from playwright.sync_api import Locator, Page, Route, expect
from real.browser import violations
from real.needed import only_all
from real.processes import Peers, RunningPeer, eventually, peers_in

from gossamer import __version__

LIMIT = 30
ODD = "<i>edge%20?#"


@pytest.fixture(scope="module")
def mesh(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, RunningPeer]]:
    """Yield peers by name: `db-1` has a failing check, and `web-10` has crashed."""
    with peers_in(tmp_path_factory.mktemp("mesh")) as peers:
        own = peers.start("web-2", "--zone", "north", "--profile", "local")
        joining = ("--join", own.gossip, "--profile", "local")
        db = peers.start("db-1", "--zone", "south", *joining)
        crashed = peers.start("web-10", "--zone", "north", *joining)
        own.register("orders", "orders-a")
        db.register("stock", "stock-a", checks=[{"name": "disk", "ttl": "1h"}])
        db.register("stock", "stock-b", port=8081)
        check = "/v1/services/stock/instances/stock-a/checks/disk"
        db.ask("PUT", check, {"status": "passing"})  # until then it is STARTING
        db.ask("PUT", check, {"status": "critical", "output": "<b>full</b>"})
        crashed.register("orders", "orders-b", port=8082)
        crashed.register("mail", "mail-a", port=8083)
        eventually(lambda: own.lookup("mail") and len(own.lookup("orders")) == 2, LIMIT)
        crashed.kill()
        eventually(lambda: own.members("dead"), LIMIT)
        yield {each.name: each for each in (own, db, crashed)}


@pytest.fixture
def site(mesh: dict[str, RunningPeer]) -> str:
    """Return the start of the addresses of the dashboard of `web-2`."""
    return f"http://{mesh['web-2'].http}/#"


def names(page: Page) -> Locator:
    """Return the links in the list of members."""
    return page.locator("tbody td:first-child > a")


def card(page: Page, title: str) -> Locator:
    """Return a card of a member's page."""
    return page.get_by_role("region", name=title, exact=True)


def add_members(page: Page, more: list[dict[str, Any]]) -> None:
    """Add members to the peer's answers, for those that a test cannot start: copies of `db-1`."""

    def answer(route: Route) -> None:
        found = route.fetch().json()
        if found["members"]["whole"]:
            rows = found["members"]["changed"]
            model = next(each for each in rows if each["name"] == "db-1")
            rows += [model | each for each in more]
        route.fulfill(json=found)

    page.route("**/v1/overview*", answer)


def test_a_click_shows_what_runs_on_a_member(page: Page, site: str) -> None:
    """Its page has its own instances, the failing check, its release, its path and its events."""
    page.goto(f"{site}/members")
    page.get_by_role("link", name="db-1").click()
    expect(page.locator(".member-verdict.bad")).to_contain_text("1 of its 2 instances is DOWN")
    expect(card(page, "Instances").locator("tbody")).to_contain_text(["stock-a", "stock-b"])
    expect(card(page, "Instances")).not_to_contain_text("orders")
    expect(card(page, "Checks").locator("tbody")).to_contain_text("<b>full</b>")
    expect(card(page, "Details")).to_contain_text(__version__)
    expect(card(page, "Paths")).to_contain_text("no known fault")
    expect(card(page, "Latest events")).to_contain_text("db-1")
    expect(page.get_by_role("button", name="this peer")).to_have_count(0)


def test_search_filters_and_sorting_are_in_the_address(
    page: Page, site: str, mesh: dict[str, RunningPeer]
) -> None:
    """The worst member is first until you sort; a reloaded page shows the same list."""
    page.goto(f"{site}/members")
    expect(names(page).first).to_have_text("web-10")
    page.get_by_label("Search members").fill(mesh["db-1"].gossip)
    expect(names(page)).to_have_text(["db-1"])
    page.get_by_label("Search members").fill("WEB")
    page.get_by_role("button", name="Name").click()
    page.get_by_label("Zone", exact=True).select_option("north")
    page.reload()
    expect(names(page)).to_have_text(["web-2", "web-10"])
    page.get_by_label("Status", exact=True).select_option("dead")
    expect(names(page)).to_have_text(["web-10"])
    assert page.url == f"{site}/members?q=WEB&sort=name&zone=north&status=dead"


@only_all
def test_a_dead_member_shows_what_ran_there(page: Page, site: str) -> None:
    """You see which of its services still have an instance elsewhere."""
    page.goto(f"{site}/members/web-10")
    expect(page.locator(".member-verdict.bad")).to_contain_text("unreachable since")
    rows = card(page, "What ran there").locator("tbody")
    expect(rows).to_contain_text(["mail-a 127.0.0.1:8083", "orders-b"])
    expect(rows.locator(".status")).to_have_text(["none UP", "1 UP"])


@only_all
@pytest.mark.parametrize("end", [signal.SIGKILL, signal.SIGTERM])
def test_instances_with_leases_are_among_what_ran_there(
    peers: Peers, page: Page, end: signal.Signals
) -> None:
    """The open page of a member that crashes or leaves follows its instances to their end."""
    own = peers.start("a", "--profile", "local")
    other = peers.start("b", "--profile", "local", "--join", own.gossip)
    page.goto(f"http://{own.http}/#/members/b")
    expect(card(page, "Instances")).to_contain_text("No instance")
    other.register("mail", "leased", ttl=8)
    other.register("mail", "plain", port=8081)
    expect(card(page, "Instances")).to_contain_text("plain")
    other.signal(end)
    expect(card(page, "What ran there")).to_contain_text("plain")
    expect(card(page, "What ran there")).to_contain_text("leased")


@only_all
def test_the_page_follows_its_member(page: Page, site: str, mesh: dict[str, RunningPeer]) -> None:
    """A new instance appears by itself, also in another namespace."""
    page.goto(f"{site}/members/web-2")
    expect(card(page, "Paths").locator("tbody")).to_contain_text("south")
    expect(card(page, "Paths")).to_contain_text("web-10 no response")
    expect(card(page, "Instances")).to_contain_text("orders-a")
    path = "/v1/services/bills/instances/bills-a?namespace=staging"
    mesh["web-2"].ask("PUT", path, {"port": 1})
    expect(card(page, "Instances")).to_contain_text("staging/bills")
    mesh["web-2"].ask("DELETE", path)
    expect(card(page, "Instances")).not_to_contain_text("bills")


@only_all
def test_an_unknown_name_leads_to_similar_ones(page: Page, site: str) -> None:
    """The page says that it is unknown."""
    page.goto(f"{site}/members/DB")
    expect(page.locator(".member-verdict")).to_contain_text("knows no member of this name")
    page.get_by_role("link", name="db-1").click()
    expect(card(page, "Details")).to_be_visible()


@only_all
def test_an_old_member_with_a_faulty_path_is_explained(page: Page, site: str) -> None:
    """The filter finds its release, and its name stays text in the link."""
    old = {"name": ODD, "version": "0.20.0", "release": "0.20.0", "path": "udp blocked"}
    add_members(page, [old | {"path_way": "to"}])
    page.goto(f"{site}/members")
    page.get_by_label("Release", exact=True).select_option("0.20.0")
    expect(names(page)).to_have_text([ODD])
    names(page).click()
    expect(page.locator("main h1")).to_have_text(ODD)
    expect(card(page, "Details")).to_contain_text("0.20.0, older than this peer's")
    expect(card(page, "Paths")).to_contain_text("udp blocked, for packets to it")
    expect(card(page, "Paths")).to_contain_text("Open the gossip port")
    page.unroute_all(behavior="ignoreErrors")


@only_all
def test_thousands_of_members_are_shown_by_pages(page: Page, site: str) -> None:
    """The search still finds each of them."""
    add_members(page, [{"name": f"node-{number}"} for number in range(2000)])
    page.goto(f"{site}/members")
    expect(page.locator(".pager")).to_contain_text("1 to 100 of 2,003")
    page.get_by_label("Search members").press_sequentially("node-1999")
    expect(names(page)).to_have_text(["node-1999"])
    page.unroute_all(behavior="ignoreErrors")


@only_all
@pytest.mark.parametrize(("theme", "width"), [("light", 1366), ("dark", 320)])
def test_everybody_can_use_it(page: Page, site: str, theme: Any, width: int) -> None:
    """No kind of member's page breaks an accessibility rule, or is wider than the screen."""
    page.emulate_media(color_scheme=theme)
    page.set_viewport_size({"width": width, "height": 800})
    last = {"web-2": "orders-a", "db-1": "stock-b", "web-10": "mail-a", "x" * 200: "knows no"}
    for name, text in last.items():
        page.goto(f"{site}/members/{name}")
        expect(page.locator("main")).to_contain_text(text)
        assert not violations(page)
        assert page.evaluate("document.documentElement.scrollWidth") <= width
