"""The dashboard's events in a real browser, against real peers."""

from uuid import uuid4

import pytest
from playwright.sync_api import Page, expect
from real.browser import send, violations
from real.needed import only_all

LINES = "main .card > .event-lines > li"


@pytest.fixture
def service(demo: str) -> str:
    """Return a service whose three instances came, failed in part, and went."""
    name = f"s{uuid4().hex[:6]}"
    urls = [f"{demo}/v1/services/{name}/instances/{name}-{number}" for number in range(3)]
    for url in urls:
        send(url, "PUT", {"address": "10.0.0.1", "port": 80})
    send(f"{urls[0]}/status", "PUT", {"status": "DOWN", "reason": "<b>disk</b>"})
    for url in urls:
        send(url, "DELETE")
    return name


def test_filters_are_in_the_address_and_a_line_opens(demo: str, page: Page, service: str) -> None:
    """A failure looks different, users' text stays text, and names are links."""
    page.goto(f"{demo}/#/events")
    page.get_by_label("Search events").fill(service.upper())
    lines = page.locator(LINES)
    expect(lines).to_have_count(2)
    expect(lines.last).to_contain_text("<b>disk</b>")
    expect(lines.last.get_by_role("img")).to_have_accessible_name("failure")
    lines.first.get_by_role("button", name="6 events").click()
    expect(lines.first.locator("li")).to_have_count(6)
    page.get_by_label("Severity").select_option("failure")
    expect(lines).to_have_count(1)
    assert page.url.endswith(f"#/events?q={service.upper()}&severity=error")
    page.reload()
    expect(lines).to_have_count(1)
    expect(lines.get_by_role("link").first).to_have_attribute("href", f"#/services/{service}")


@only_all
def test_no_event_shows_twice_after_a_reconnect(demo: str, page: Page, service: str) -> None:
    """The stream here repeats an event each time, and then breaks."""
    event = 'id: a-1\ndata: {"id": "a-1", "kind": "instance", "text": "x"}\n\n'
    page.route("**/v1/events?*", lambda route: route.fulfill(body=event))
    page.goto(f"{demo}/#/events?service={service}")
    expect(page.locator(LINES)).to_have_count(2)
    with page.expect_response("**/v1/events/summary?*"):
        pass
    expect(page.locator(LINES)).to_have_count(2)
    expect(page.locator(".event-count")).to_have_text("6 events")


@only_all
@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_open_lines_pass_axe_on_a_phone(demo: str, page: Page, service: str, scheme: str) -> None:
    """Nothing is wider than the screen."""
    page.emulate_media(color_scheme="dark" if scheme == "dark" else "light")
    page.set_viewport_size({"width": 390, "height": 844})
    page.goto(f"{demo}/#/events?service={service}")
    page.get_by_role("button", name="6 events").click()
    expect(page.locator(".event-opened li")).to_have_count(6)
    assert not violations(page)
    assert page.evaluate("document.documentElement.scrollWidth") <= 390
