"""The picture of the mesh, in a real browser; large meshes are made from a real peer's answer."""

from collections.abc import Callable
from typing import Any

import pytest
from playwright.sync_api import Page, expect
from real.browser import send, violations
from real.needed import only_all

Members = list[dict[str, Any]]
Show = Callable[..., None]
ODD = '<b>"a/b" 100% שלום'


@pytest.fixture
def show(page: Page, demo: str) -> Show:
    """Return a function that gives the page these members, of which the first is its peer.

    It waits for their marks, or for those of `drawn`.
    """
    answer = send(f"{demo}/v1/overview", "GET")
    info, rows = answer["info"], answer["members"]
    info["reasons"] = []
    real = rows["changed"][0] | {"root": info["root"], "in_sync": True, "path": None}
    rows["changed"] = []
    page.route("**/v1/overview*", lambda route: route.fulfill(json=answer))
    page.emulate_media(reduced_motion="reduce")
    page.goto(f"{demo}/#/mesh")

    def change(members: Members, drawn: Members | None = None) -> None:
        rows["changed"] = [real | each for each in members]
        rows["changed"][0]["name"] = info["name"]
        page.evaluate("import('./dashboard/state/mesh.js').then((mesh) => void mesh.refresh())")
        expect(page.locator(".mesh-member")).to_have_count(len(drawn or members))
        dead = sum(each["status"] == "dead" for each in drawn or members)
        expect(page.locator(".mesh-member[data-state=dead]")).to_have_count(dead)

    return change


def mesh(size: int, zones: int = 3, lost: Callable[[int], bool] = lambda _: False) -> Members:
    """Return members on hosts of their own, in the zones by turns."""
    return [
        {
            "name": f"m{n}",
            "zone": f"z{n % zones}" if zones else None,
            "address": f"10.9.{n // 250}.{n % 250}:7940",
            "status": "dead" if lost(n) else "alive",
            "cut_off": lost(n),
            "rtt": 0.012,
        }
        for n in range(size)
    ]


def places(page: Page) -> dict[str, str]:
    """Return where each member is drawn."""
    read = "all => all.map(each => [each.dataset.member, each.style.transform])"
    return dict(page.eval_on_selector_all(".mesh-member", read))


@only_all
def test_a_real_partition_and_its_healing(page: Page, demo: str) -> None:
    """A zone that is cut off lies beyond the rift, and returns to its place."""
    page.goto(f"{demo}/#/mesh")
    expect(page.locator(".mesh-member")).to_have_count(12)
    before = places(page)
    send(f"{demo}/demo/cut/eu-west", "POST", {})
    try:
        expect(page.locator(".mesh-rift")).to_contain_text("Partition: 4 cut off")
        expect(page.locator(".mesh-zone.beyond")).to_contain_text("eu-west")
    finally:
        send(f"{demo}/demo/heal", "POST", {})
    expect(page.locator(".mesh-legend")).to_contain_text("Partition healed: 4 are back")
    assert places(page) == before


def test_a_partition_through_zones_has_two_sides(page: Page, show: Show) -> None:
    """Each zone is drawn on both sides, and the healing is announced."""
    show(mesh(12, lost=lambda n: n >= 6))
    expect(page.locator(".mesh-zone.beyond")).to_have_count(3)
    expect(page.locator(".mesh-rift")).to_contain_text("Partition: 6 cut off")
    show(mesh(12))
    expect(page.locator(".mesh-legend")).to_contain_text("Partition healed: 6 are back")
    expect(page.locator(".mesh-rift")).to_have_count(0)


def test_an_earlier_death_is_on_neither_side(page: Page, show: Show) -> None:
    members = mesh(6, lost=lambda n: n >= 2)
    members[5]["cut_off"] = False
    show(members, drawn=members[:5])
    expect(page.locator(".mesh-rift text")).to_have_text(["This side: 2", "Partition: 3 cut off"])


def test_a_web_server_is_one_mark_and_one_row(page: Page, demo: str, show: Show) -> None:
    """A worker with another status has its own."""
    members = mesh(7, zones=0)
    members[6]["status"] = "dead"
    for member in members[1:]:
        role = "keeper" if member is members[2] else "worker"
        member["server"] = {"id": "0a0b0c0d", "name": "web-1", "service": "orders", "role": role}
    show(members, drawn=[members[0], members[2], members[6]])
    expect(page.locator("[data-member=m2]")).to_have_accessible_name(
        "web-1, runs orders, 4 workers, in sync"
    )
    expect(page.locator(".mesh-zone .total")).to_have_text("7")
    page.goto(f"{demo}/#/members")
    expect(page.locator("tbody")).to_have_count(3)
    expect(page.locator("tbody", has_text="web-1")).to_contain_text("(orders, 4 workers)")
    page.get_by_role("link", name="web-1").click()
    expect(page.locator("tbody")).to_have_count(6)


@only_all
def test_only_the_peer_says_what_is_a_partition(page: Page, show: Show) -> None:
    """Dead members that it does not call cut off stay on this side."""
    members = [each | {"cut_off": False} for each in mesh(6, lost=lambda n: n >= 3)]
    show(members)
    expect(page.locator(".mesh-rift")).to_have_count(0)


@only_all
def test_members_keep_their_places(page: Page, show: Show) -> None:
    """Nobody moves when one member goes and two come."""
    members = mesh(32)
    show(members[:30])
    before = places(page)
    del before["m4"], members[4]
    show(members)
    assert before.items() <= places(page).items()


@only_all
def test_paths_and_facts(page: Page, show: Show) -> None:
    """Round trips, faults and disagreement are drawn; a name is text, also in its link."""
    members = mesh(6)
    members[1] |= {"name": ODD, "path": "udp blocked", "path_way": "to", "root": "bb"}
    members[1]["in_sync"] = False
    show(members)
    expect(page.get_by_role("img", name="Round trip to z2: 12 ms")).to_be_visible()
    expect(page.locator("path.mesh-fault")).to_have_count(1)
    odd = page.get_by_role("link", name=f"{ODD}, out of sync")
    odd.hover()
    expect(page.get_by_role("tooltip")).to_contain_text("udp blocked, only to it")
    assert not violations(page)
    odd.click()
    assert page.evaluate("decodeURIComponent(location.hash)") == f"#/members/{ODD}"


@only_all
@pytest.mark.parametrize(("zones", "width"), [(0, 1366), (30, 1366), (30, 390)])
def test_two_thousand_members_are_one_tab_stop(
    page: Page, show: Show, zones: int, width: int
) -> None:
    """Each has a place of its own, and the keyboard opens it."""
    page.set_viewport_size({"width": width, "height": 768})
    show(mesh(2000, zones))
    assert len(set(places(page).values())) == 2000
    assert page.evaluate("document.documentElement.scrollWidth") <= width
    page.locator(".mesh-member[tabindex='0']").focus()  # fails if there are several
    page.keyboard.press("End")
    page.keyboard.press("ArrowLeft")
    name = page.locator(".mesh-member:focus").get_attribute("data-member")
    expect(page.get_by_role("tooltip").locator("strong")).to_have_text(str(name))
    page.keyboard.press("Enter")
    page.wait_for_url(f"**/#/members/{name}")
