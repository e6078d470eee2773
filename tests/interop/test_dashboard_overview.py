"""The first screen, in a real browser."""

from playwright.sync_api import Page, expect
from real.browser import send, violations
from real.needed import only_all

_HIDE = """(hidden) => {
  Object.defineProperty(document, "hidden", { value: hidden, configurable: true });
  document.dispatchEvent(new Event("visibilitychange"));
}"""


def test_a_failing_service_is_the_verdict_without_scrolling(page: Page, demo: str) -> None:
    """Its entry has the output as text, and a link; it goes when the service does."""
    page.set_viewport_size({"width": 1366, "height": 650})
    page.goto(demo)
    expect(page.locator(".figure[href]")).to_have_count(4)
    instance = f"{demo}/v1/services/fax/instances/fax-1"
    send(instance, "PUT", {"port": 80})
    try:
        send(f"{instance}/report", "PUT", {"status": "DOWN", "output": "<b>no paper</b>"})
        expect(page.locator(".verdict.bad h1")).to_have_text("fax has nothing UP")
        worst = page.locator(".problem").first
        expect(worst.locator("code")).to_have_text("<b>no paper</b>")
        expect(worst.get_by_role("link", name="fax")).to_have_attribute("href", "#/services/fax")
        expect(page.get_by_role("heading", name="Important events")).to_be_in_viewport()
        assert page.evaluate("document.documentElement.scrollHeight") <= 650
    finally:
        send(instance, "DELETE")
    expect(page.locator("h1")).not_to_contain_text("fax")


@only_all
def test_a_hidden_tab_rests_and_catches_up(page: Page, demo: str) -> None:
    """A minute passes on the page's clock without a request, and without an alarm."""
    page.clock.install()
    page.goto(demo)
    expect(page.locator(".connection")).to_have_text("Live")
    assert violations(page) == []
    with page.expect_event("requestfailed", lambda request: "v1/events?" in request.url):
        page.evaluate(_HIDE, True)
    page.wait_for_timeout(4000)  # for the requests that were due already
    asked: list[str] = []
    page.on("request", lambda request: asked.append(request.url))
    instance = f"{demo}/v1/services/fax/instances/fax-1"
    send(instance, "PUT", {"port": 80, "status": "DOWN"})
    try:
        page.clock.run_for(60_000)
        expect(page.locator(".broken-line")).to_be_empty()
        assert asked == []
        page.evaluate(_HIDE, False)
        expect(page.locator(".problems")).to_contain_text("fax has nothing UP")
        expect(page.locator(".connection")).to_have_text("Live")
    finally:
        send(instance, "DELETE")
