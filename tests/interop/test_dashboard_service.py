"""A service's page and the charts, in a real browser."""

import re
import subprocess
from collections.abc import Iterator
from urllib.parse import quote

import pytest
from playwright.sync_api import Page, expect
from real.browser import send, violations
from real.needed import only_all

ODD = 'it\'s <b>50% "$x" é'


@pytest.fixture
def service(demo: str, request: pytest.FixtureRequest) -> Iterator[str]:
    """Yield the name of a new service with 25 instances in two zones, one of them `DOWN`."""
    name = f"svc-{len(request.node.name)}"
    paths = [f"{demo}/v1/services/{name}/instances/i{number}" for number in range(25)]
    for number, path in enumerate(paths):
        status = "DOWN" if number == 24 else "UP"
        send(path, "PUT", {"port": 9000 + number, "zone": f"z{number % 2}", "status": status})
    yield name
    for path in paths:
        send(path, "DELETE")


def test_instances_are_counted_by_zone_and_searched(page: Page, demo: str, service: str) -> None:
    """A click on a zone filters the list, and the search reaches beyond its first page."""
    page.goto(f"{demo}/#/services/{service}")
    zones = page.locator(".service-zones li")
    expect(zones).to_contain_text(["12 of 13 UP", "12 of 12 UP"])
    expect(page.locator("tbody").first).to_contain_text("i24")
    zones.get_by_role("link", name="z1").click()
    expect(page.locator("tbody")).to_have_count(12)
    page.get_by_role("button", name="Clear filters").click()
    page.get_by_label("Search in ids").fill("id:i23")
    expect(page.locator("tbody strong")).to_have_text(["i23"])


@only_all
def test_the_chart_is_read_by_pointer_and_keys(page: Page, demo: str, service: str) -> None:
    """It has the time before the page was opened, and follows the width of the window."""
    page.goto(f"{demo}/#/services/{service}")
    legend, plot = page.locator(".last-hour figcaption"), page.locator(".last-hour .plot")
    expect(legend).to_contain_text("UP 24registered 25")
    expect(plot).to_have_accessible_name(re.compile("UP: between 1 and 24, last 24"))
    page.locator(".last-hour .u-over").hover(position={"x": 1, "y": 20})
    expect(legend).to_contain_text("UP 1registered 1")
    plot.press("End")
    expect(legend).to_contain_text("UP 24")
    assert not violations(page)
    page.set_viewport_size({"width": 390, "height": 844})
    page.wait_for_function("() => document.querySelector('.uplot canvas').clientWidth < 390")
    assert page.evaluate("document.documentElement.scrollWidth") <= 390


@only_all
def test_copied_lines_find_a_service_with_an_odd_name(page: Page, demo: str) -> None:
    """They run in a shell as they are; an interface that is off names its flag."""
    name = quote(f"trial/{ODD}", safe="")
    path = f"{demo}/v1/services/{quote(ODD)}/instances/one?namespace=trial"
    send(path, "PUT", {"port": 4711})
    page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    page.goto(f"{demo}/#/services/{name}")
    for title in ("HTTP", "Eureka"):
        page.get_by_role("tab", name=title).click()
        expect(page.get_by_role("tab", selected=True)).to_have_text(title)
        page.get_by_role("button", name="Copy", exact=True).click()
        expect(page.get_by_role("button", name="Copied")).to_be_visible()
        line = page.evaluate("navigator.clipboard.readText()")
        assert b"4711" in subprocess.run(["sh", "-c", line], capture_output=True, check=True).stdout
    page.get_by_role("tab", name="Consul").click()
    expect(page.get_by_role("tabpanel")).to_contain_text("--consul 127.0.0.1:8500")
    send(path, "DELETE")


@only_all
def test_a_service_that_is_gone_differs_from_an_unknown_one(page: Page, demo: str) -> None:
    """The page follows it from before its first instance until after its last."""
    path = f"{demo}/v1/services/svc-brief/instances/one"
    page.goto(f"{demo}/#/services/svc-brief")
    expect(page.locator("main")).to_contain_text("has seen none in the last hour")
    send(path, "PUT", {"port": 8080})
    expect(page.locator(".title")).to_contain_text("1 of 1 UP")
    send(path, "DELETE")
    expect(page.locator("main")).to_contain_text("The last one was removed at")
    assert not violations(page)
