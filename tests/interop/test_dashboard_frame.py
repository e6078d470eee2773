"""The dashboard's frame in a real browser: header, address, tables, and the page of keys."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest
from playwright.sync_api import Browser, Page, expect
from real.browser import send, violations
from real.needed import only_all
from real.processes import peers_in

ODD = "odd/<b> 100% ?a=b#c שלום " + "x" * 150
# The page scrolls just before its address changes, and its timers end before `hashchange` comes.
BUSY_BROWSER = """
addEventListener("popstate", () => dispatchEvent(new Event("scroll")));
addEventListener("hashchange", (event) => {
  if (!event.isTrusted) return;
  event.stopImmediatePropagation();
  setTimeout(() => dispatchEvent(new Event("hashchange")), 300);
});
"""


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Yield the URL of a peer `a` with the service `orders`, and more keys than a page shows."""
    with peers_in(tmp_path_factory.mktemp("frame")) as peers:
        peer = peers.start("a")
        peer.register("orders", "one")
        url = f"http://{peer.http}"
        for folder in ("app", "db"):
            send(f"{url}/v1/kv", "POST", {"values": {f"{folder}/k{n}": "1" for n in range(60)}})
        send(f"{url}/v1/kv", "POST", {"values": {ODD: "1"}})
        yield url


def test_search_filter_and_sorting_are_in_the_address(page: Page, site: str) -> None:
    """A colleague who opens the address sees the same rows; a search leads to the first page."""
    page.goto(f"{site}/#/keys")
    keys = page.locator("tbody a")
    page.get_by_role("button", name="Next").click()
    expect(keys).to_have_count(21)
    page.get_by_label("Search keys").press_sequentially("K5")
    page.get_by_label("Folder").select_option("db/")
    for _ in range(2):
        page.get_by_role("button", name="Key", exact=True).click()
    expect(page).to_have_url(f"{site}/#/keys?q=K5&folder=db%2F&sort=-key")
    page.reload()
    expect(keys).to_have_text([f"db/k{n}" for n in (*range(59, 49, -1), 5)])
    page.get_by_role("button", name="Clear filters").click()
    expect(keys).to_have_count(100)


@pytest.mark.parametrize("is_busy", [False, True], ids=["idle", "busy"])
def test_the_back_button_returns_to_the_same_place(page: Page, site: str, is_busy: bool) -> None:
    """The header stays in sight; a link leads to the top, and back to the row that you left."""
    if is_busy:
        page.add_init_script(BUSY_BROWSER)
    page.goto(f"{site}/#/keys?q=k")
    row = page.get_by_role("link", name="db/k30")
    row.scroll_into_view_if_needed()
    expect(page.get_by_role("navigation", name="Views")).to_be_in_viewport(ratio=1)
    row.click()
    expect(page).to_have_title("db/k30 · KV store · a · Gossamer")
    expect(page.locator("h1")).to_be_in_viewport()
    page.go_back()
    expect(row).to_be_in_viewport()
    expect(page.get_by_label("Search keys")).to_have_value("k")


def test_a_slash_leads_to_the_search(page: Page, site: str) -> None:
    """Enter opens the closest name, and the arrows choose a list; in a field, a slash is text."""
    page.goto(f"{site}/#/keys")
    page.get_by_label("Search keys").press_sequentially("db/")
    expect(page.get_by_label("Search keys")).to_have_value("db/")
    page.locator("h1").click()
    page.keyboard.type("/ORD\n", delay=20)
    expect(page.get_by_role("heading", name="orders", level=1)).to_be_visible()
    page.keyboard.type("/app/k59")
    page.keyboard.press("ArrowUp")
    expect(page.get_by_role("listbox").get_by_role("option", selected=True)).to_contain_text(
        "Search keys"
    )
    page.keyboard.press("Enter")
    expect(page.locator("tbody a")).to_have_text(["app/k59"])


@only_all
def test_a_phone_has_the_views_in_a_menu(page: Page, site: str) -> None:
    """The header is one row, and a long name does not widen the page."""
    page.set_viewport_size({"width": 320, "height": 640})
    page.goto(f"{site}/#/services")
    expect(page.locator("main h1")).to_be_visible()
    page.get_by_role("button", name="Services").click()
    assert not violations(page)
    page.get_by_role("link", name="KV store").click()
    expect(page.get_by_role("link", name="Events")).to_be_hidden()
    page.get_by_label("Search keys").fill("100%")
    page.get_by_role("link", name=ODD).click()
    expect(page.locator("h1")).to_have_text(ODD)
    assert page.get_by_role("banner").evaluate("header => header.offsetHeight") == 48
    assert page.evaluate("document.documentElement.scrollWidth") == 320


@pytest.mark.parametrize("width", [320, 430])
def test_the_suggestions_fit_a_phone(page: Page, site: str, width: int) -> None:
    page.set_viewport_size({"width": width, "height": 640})
    page.goto(site)
    page.locator(".quick input").fill("a")
    expect(page.locator(".quick ul")).to_be_in_viewport(ratio=1)


@only_all
@pytest.mark.parametrize(
    ("address", "title"),
    [
        ("overview", "Overview"),
        ("none/such", "Overview"),
        ("keys/app/k1", "app/k1 · KV store"),
        ("keys?page=-1&sort=none&folder=%", "KV store"),
        ("keys?page=99", "KV store"),
    ],
)
def test_typed_and_mistyped_addresses_open(page: Page, site: str, address: str, title: str) -> None:
    page.goto(f"{site}/#/{address}")
    expect(page).to_have_title(f"{title} · a · Gossamer")
    expect(page.locator("main h1")).to_be_visible()


@only_all
def test_a_key_is_written_restored_and_deleted(page: Page, site: str) -> None:
    """Each of the three actions reaches the peer, and undo brings a deleted key back."""

    def act(button: str, verb: str, value: str | None = None) -> None:
        page.get_by_role("button", name=button).click()
        if value:
            page.get_by_role("dialog").get_by_label("Value").fill(value)
        page.get_by_role("dialog").get_by_role("button", name=verb).click()

    page.goto(f"{site}/#/keys/{quote('app/k7', safe='')}")
    latest = page.locator("article").first
    expect(latest).to_contain_text("current")
    act("Write another value", "Write it", "2")
    expect(latest).to_contain_text("+ 2")
    act("Write it again", "Write it")
    expect(latest).to_contain_text("+ 1")
    act("Delete", "Delete it")
    expect(latest).to_contain_text("deleted")
    page.locator(".toast", has_text="Delete").get_by_role("button", name="Undo").click()
    expect(latest).to_contain_text("+ 1")


@only_all
@pytest.mark.parametrize("theme", ["light", "dark"])
def test_the_frame_passes_axe_while_in_use(page: Page, site: str, theme: Any) -> None:
    """Also with an open search, and with an open dialog."""
    page.emulate_media(color_scheme=theme)
    page.goto(f"{site}/#/keys/db%2Fk1")
    expect(page.get_by_role("heading", level=1)).to_be_visible()
    page.get_by_label("Go to").fill("or")
    expect(page.get_by_role("option", name=re.compile("^orders"))).to_be_visible()
    assert not violations(page)
    page.keyboard.press("Escape")
    page.get_by_role("button", name="Write another value").click()
    expect(page.get_by_role("dialog")).to_be_visible()
    assert not violations(page)


@only_all
def test_the_chosen_theme_stays(page: Page, site: str) -> None:
    """It wins over the system's, also at the next visit."""
    page.goto(f"{site}/#/keys")
    page.get_by_role("button", name="Toggle theme").click()
    page.reload()
    expect(page.locator("html")).to_have_attribute("data-theme", "dark")


@only_all
def test_the_form_for_a_token_complains_only_after_a_try(browser: Browser, tmp_path: Path) -> None:
    """You can type at once."""
    tokens = tmp_path / "tokens.toml"
    tokens.write_text('[reader]\ntoken = "0123456789abcdef"\nscopes = ["read"]')
    tokens.chmod(0o600)
    with peers_in(tmp_path) as peers, browser.new_page() as page:
        page.goto(f"http://{peers.start('a', '--http-token-file', str(tokens)).http}")
        expect(page.get_by_label("Token")).to_be_focused()
        expect(page.get_by_role("alert")).to_have_count(0)
        page.keyboard.type("wrong\n")
        expect(page.get_by_role("alert")).to_contain_text("does not know this token")
        assert not violations(page)
