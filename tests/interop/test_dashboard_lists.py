"""The lists of services and instances, in a real browser."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Locator, Page, expect
from real.browser import send, violations
from real.needed import only_all

ODD = "<b>50%</b>(x"
INSTANCES = {
    "lst-a/instances/a1": {"address": "10.250.3.7", "tags": ["Finch", ODD], "zone": "far"},
    "lst-a/instances/a2": {"address": "10.250.3.70", "metadata": {"flavour": "2"}},
    "lst-b/instances/b1": {"status": "DOWN", "metadata": {"flavour": "20"}},
    "lst-c/instances/c1?namespace=trial": {},
}


@pytest.fixture(scope="module", autouse=True)
def _instances(demo: str) -> Iterator[None]:
    for path, fields in INSTANCES.items():
        send(f"{demo}/v1/services/{path}", "PUT", {"port": 8080, **fields})
    yield
    for path in INSTANCES:
        send(f"{demo}/v1/services/{path}", "DELETE")


def names(page: Page) -> Locator:
    return page.locator("tbody tr:first-child td:first-child")


def test_a_search_finds_services_and_says_why(page: Page, demo: str) -> None:
    """Failing services come first, and a row leads to the instances that match."""
    page.goto(f"{demo}/#/services?q=lst-")
    expect(names(page)).to_have_text(["lst-b", "lst-a", "trial/lst-c"])
    for words, name, why in [
        ("down LST-", "lst-b", "status DOWN"),
        ("10.250.3.7:8080", "lst-a", "address 10.250.3.7:8080"),
        ("flavour=2", "lst-a", "metadata flavour=2"),
        (ODD, "lst-a", f"tag {ODD}"),
    ]:
        page.get_by_role("searchbox").fill(words)
        expect(page.locator(".match")).to_have_text([why])
        expect(names(page)).to_have_text([name])
    page.get_by_role("link", name="1 of 2 instances").click()
    expect(names(page)).to_have_text(["a1"])
    expect(page.locator("mark").first).to_have_text(ODD)


def test_filters_and_sorting_are_in_the_address(page: Page, demo: str) -> None:
    """A colleague who opens the address sees the same rows."""
    page.goto(f"{demo}/#/instances?q=lst-")
    expect(names(page)).to_have_text(["b1", "a1", "a2", "c1"])
    for label, value, found in [
        ("Status", "DOWN", "b1"),
        ("Zone", "far", "a1"),
        ("Namespace", "trial", "c1"),
        ("Tag", "Finch", "a1"),
    ]:
        choice = page.get_by_role("combobox", name=label, exact=True)
        choice.select_option(value)
        expect(names(page)).to_have_text([found])
        choice.select_option("")
    page.get_by_role("combobox", name="Namespace").select_option("default")
    for _ in ("up", "down"):
        page.get_by_role("button", name="Instance", exact=True).click()
    assert page.url.endswith("#/instances?q=lst-&namespace=default&sort=-instance")
    page.reload()
    expect(names(page)).to_have_text(["b1", "a2", "a1"])


@only_all
def test_a_late_answer_does_not_replace_a_newer_one(page: Page, demo: str) -> None:
    """The first search is answered after the second, although the page has ended it."""
    page.add_init_script("""
        const real = fetch;
        window.fetch = async (url, options) => {
          if (!url.includes("q=lst-a")) return real(url, options);
          const text = await (await real(url)).text();
          return { ok: true, headers: new Headers(), text: () => new Promise((give) => {
            window.answer = () => give(text);
          }) };
        };
    """)
    page.goto(f"{demo}/#/services?q=lst-a")
    while page.evaluate("typeof answer") == "undefined":
        page.evaluate("new Promise(requestAnimationFrame)")
    page.get_by_role("searchbox").fill("lst-b")
    expect(names(page)).to_have_text(["lst-b"])
    page.evaluate("answer(), new Promise(requestAnimationFrame)")
    assert names(page).all_inner_texts() == ["lst-b"]


@only_all
def test_a_search_follows_changes(page: Page, demo: str) -> None:
    """An instance that begins to match appears by itself."""
    page.goto(f"{demo}/#/instances?q=lst-new")
    expect(page.get_by_text("No instances match")).to_be_visible()
    send(path := f"{demo}/v1/services/lst-new/instances/n1", "PUT", {"port": 1})
    expect(names(page)).to_have_text(["n1"])
    send(path, "DELETE")
    expect(names(page)).to_have_count(0)


@only_all
@pytest.mark.parametrize("view", ["services", "instances"])
def test_the_lists_pass_axe(page: Page, demo: str, view: str) -> None:
    """Marks and reasons have enough contrast too."""
    page.goto(f"{demo}/#/{view}?q=flavour")
    expect(names(page)).to_have_count(2)
    assert violations(page) == []


def test_the_output_of_a_passing_check_is_no_reason(page, demo):
    instance = f"{demo}/v1/services/fax/instances/fax-1"
    send(instance, "PUT", {"port": 80})
    try:
        page.goto(f"{demo}/#/services/fax")
        table, passed = page.locator(".instances"), "GET http://fax/: 200 OK: <!DOCTYPE HTML>"
        send(f"{instance}/report", "PUT", {"status": "UP", "output": f"it is slow, 3 s: {passed}"})
        expect(table).to_contain_text("it is slow")
        send(f"{instance}/report", "PUT", {"status": "UP", "output": passed})
        expect(table).not_to_contain_text("it is slow")
        expect(page.locator("main")).not_to_contain_text("DOCTYPE")
    finally:
        send(instance, "DELETE")
