"""The bar of `gossamer demo --web`, in a real browser."""

import pytest
from playwright.sync_api import Page, expect
from real.browser import LIMIT, send
from real.needed import only_all
from real.processes import eventually


def dead(demo: str) -> set[str]:
    """Return the members that the peer lists as dead."""
    members = send(f"{demo}/v1/members", "GET")["members"]
    return {each["name"] for each in members if each["status"] == "dead"}


@only_all
@pytest.mark.parametrize("width", [1366, 390])
def test_the_bar_is_one_low_row(page: Page, demo: str, width: int) -> None:
    """All three buttons are in sight, in a row that leaves the screen to the dashboard."""
    page.set_viewport_size({"width": width, "height": 768})
    page.goto(demo)
    bar = page.get_by_label("Demonstration")
    for name in ("Cut zone", "Crash host", "Deploy"):
        expect(bar.get_by_role("button", name=name)).to_be_in_viewport(ratio=1)
    assert bar.evaluate("bar => bar.offsetHeight") <= 44


def test_a_deploy_can_be_watched(page: Page, demo: str) -> None:
    """The bar links to the service while its instances get the next version."""

    def versions() -> list[str]:
        found = send(f"{demo}/v1/services/search", "GET")["instances"]
        return [each["metadata"]["version"] for each in found]

    assert versions() == ["1.17.0"] * 2
    page.goto(demo)
    page.get_by_label("Service to deploy").select_option("search")
    page.get_by_role("button", name="Deploy").click()
    page.get_by_role("link", name="Deploying search").click()
    expect(page.get_by_role("heading", level=1)).to_contain_text("search")
    eventually(lambda: versions() == ["1.18.0"] * 2, LIMIT / 1000)


@only_all
def test_a_zone_is_cut_and_healed_from_the_other_side(page: Page, demo: str) -> None:
    """The peer loses exactly the chosen zone; both sides show the partition, and its end."""
    page.goto(demo)
    page.get_by_label("Zone to cut").select_option("eu-west")
    page.get_by_role("button", name="Cut zone").click()
    eventually(lambda: dead(demo) == {"dover", "hull", "jersey", "leith"}, LIMIT / 1000)
    expect(page.locator("main")).to_contain_text("Partition: 4 members")
    page.get_by_role("link", name="See it from the other side").click()
    expect(page.get_by_role("banner")).to_contain_text("dover")
    expect(page.locator("main")).to_contain_text("Partition: 8 members")
    page.get_by_role("button", name="Heal network").click()
    expect(page.locator("main")).not_to_contain_text("Partition: 8 members")
    eventually(lambda: not dead(demo), LIMIT / 1000)


@only_all
def test_a_host_is_crashed_and_started(page: Page, demo: str) -> None:
    """Any host but the page's own can be crashed; it comes back with its instances."""
    page.goto(demo)
    hosts = page.get_by_label("Host to crash or start")
    hosts.select_option("genoa")
    expect(hosts).not_to_contain_text("aarhus")
    page.get_by_role("button", name="Crash host").click()
    eventually(lambda: dead(demo) == {"genoa"}, LIMIT / 1000)
    page.get_by_role("button", name="Start host").click()
    eventually(lambda: not dead(demo), LIMIT / 1000)
    orders = f"{demo}/v1/services/orders"
    eventually(lambda: len(send(orders, "GET")["instances"]) == 3, LIMIT / 1000)
