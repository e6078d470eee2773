"""The dashboard of `gossamer demo --web`, in a real browser."""

import os
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from manual import manual_page
from playwright.sync_api import Browser, Page, expect
from real.browser import LIMIT, send, violations
from real.needed import only_all
from real.ports import free_port
from real.processes import Peers, eventually, peers_in
from vendors.gateway_programs import find_program

RULES, CANARY = "gossamer/traffic/orders", 'canary = "v2 5%"'
VIEWS = (
    "overview",
    "services",
    "services/orders",
    "instances",
    "instances/orders-aarhus?service=orders",
    "members",
    "members/bergen",
    "mesh",
    "events",
    "keys",
    "keys/app%2Fhost",
)


def test_a_registration_appears_by_itself(page: Page, demo: str) -> None:
    """An open page shows a registration within moments, and its end in the events."""
    page.goto(f"{demo}/#/services")
    expect(page.locator("main")).to_contain_text("payments")
    path = f"{demo}/v1/services/invoices/instances/one"
    send(path, "PUT", {"port": 8080})
    expect(page.get_by_role("link", name="invoices")).to_be_visible()
    send(path, "DELETE")
    page.goto(f"{demo}/#/events?service=invoices")
    expect(page.locator(".event-lines")).to_contain_text("was deregistered")


def test_an_action_is_confirmed_and_undone(page: Page, demo: str) -> None:
    """After a confirmation, an instance goes out of service with a reason; undo brings it back."""
    page.goto(f"{demo}/#/services/orders")
    row = page.locator("tbody", has_text="orders-aarhus")
    row.get_by_role("button", name="Drain", exact=True).click()
    dialog = page.get_by_role("dialog")
    assert status(demo) == "UP"
    dialog.get_by_label("Reason").fill("<b>disk swap</b>")
    dialog.get_by_role("button", name="Drain it").click()
    expect(row).to_contain_text("OUT_OF_SERVICE")
    expect(row).to_contain_text("<b>disk swap</b>")
    assert status(demo) == "OUT_OF_SERVICE"
    page.get_by_role("button", name="Undo").click()
    expect(row.locator(".status")).to_have_text("UP")
    assert status(demo) == "UP"


@only_all
def test_services_of_other_namespaces_have_their_full_names(page: Page, demo: str) -> None:
    """Their instances can be changed too."""
    path = f"{demo}/v1/services/bills/instances/one?namespace=staging"
    send(path, "PUT", {"port": 8080})
    page.goto(f"{demo}/#/services")
    page.get_by_role("link", name="staging/bills").click()
    row = page.locator("tbody", has_text="one")
    row.get_by_role("button", name="Drain", exact=True).click()
    page.get_by_role("dialog").get_by_role("button", name="Drain it").click()
    expect(row).to_contain_text("OUT_OF_SERVICE")
    send(path, "DELETE")


@only_all
def test_traffic_rules_are_shown_and_ended(page: Page, demo: str) -> None:
    """The list of services has them too, and undo brings them back."""
    send(f"{demo}/v1/kv", "POST", {"values": {RULES: CANARY}})
    page.goto(f"{demo}/#/services")
    expect(page.locator("tbody", has_text="orders")).to_contain_text(CANARY)
    page.get_by_role("link", name="orders", exact=True).click()
    rules = page.locator("section", has=page.get_by_role("heading", name="Traffic rules"))
    expect(rules).to_contain_text(CANARY)
    rules.get_by_role("button", name="Remove rules").click()
    page.get_by_role("dialog").get_by_role("button", name="Remove rules").click()
    expect(rules).to_contain_text("There are none")
    page.get_by_role("button", name="Undo").click()
    expect(rules).to_contain_text(CANARY)


@only_all
def test_a_refused_value_stays_in_its_field(browser: Browser, demo: str) -> None:
    """You see the reason beside it, and correct it."""
    send(f"{demo}/v1/kv", "POST", {"values": {RULES: CANARY}})
    page = browser.new_page()
    page.goto(f"{demo}/#/services/orders")
    page.get_by_role("button", name="Edit rules").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Value").fill('canary = "v2"')
    dialog.get_by_role("button", name="Write it").click()
    expect(dialog).to_contain_text("as in 'v2 5%'")
    expect(dialog.get_by_label("Value")).to_have_value('canary = "v2"')
    dialog.get_by_label("Value").fill('canary = "v2 7%"')
    dialog.get_by_role("button", name="Write it").click()
    expect(page.locator("main")).to_contain_text("v2 7%")
    page.close()


@only_all
def test_the_keyboard_undoes_an_action(page: Page, demo: str) -> None:
    """The instance is as it was before."""
    before = instance(demo)
    page.goto(f"{demo}/#/services/orders")
    row = page.locator("tbody", has_text="orders-aarhus")
    row.get_by_role("button", name="Drain", exact=True).click()
    page.get_by_role("dialog").get_by_role("button", name="Drain it").click()
    expect(row).to_contain_text("OUT_OF_SERVICE")
    # The focus is next to the button, so that Tab need not pass the whole table.
    expect(page.locator(".toast")).to_be_focused()
    page.keyboard.press("Tab")
    page.keyboard.press("Enter")
    expect(row.locator(".status")).to_have_text("UP")
    after = instance(demo)
    assert after.keys() == before.keys()
    assert {key for key in after if after[key] != before[key]} <= {"updated_at", "stamp"}


@pytest.mark.parametrize("width", [320, 800])
def test_an_instance_is_shown_whole(page: Page, peers: Peers, width: int) -> None:
    """Its row keeps the buttons in sight, and its member's verdict is as red as the row."""
    peer, zone, commit = peers.start("a"), "eu-central-1-frankfurt-" * 2 + "b", "0123456789" * 8
    fields = {"zone": zone, "ports": {"grpc": 9090}, "tags": ["t1", "t2", "t3"]}
    checks = [{"name": "disk", "ttl": 600}]
    peer.register("orders", "one", metadata={"commit": commit}, checks=checks, **fields)
    path = "/v1/services/orders/instances/one"
    peer.ask("PUT", f"{path}/checks/disk", {"status": "passing", "output": "40 % used"})
    page.set_viewport_size({"width": width, "height": 1000})
    page.goto(f"http://{peer.http}/#/instances")
    expect(page.get_by_role("button", name="Deregister")).to_be_in_viewport(ratio=1)
    page.get_by_role("link", name="one", exact=True).click()
    for text in (zone, commit, ":9090", "t3", "40 % used"):
        expect(page.locator(".instance").get_by_text(text)).to_be_in_viewport(ratio=1)
    assert page.evaluate("document.documentElement.scrollWidth") <= width
    peer.ask("PUT", f"{path}/failing", {"expires": 60})
    page.get_by_role("link", name="a", exact=True).last.click()
    expect(page.locator(".member-verdict.bad")).to_have_text("Its instance is UP but failing.")
    page.close()


@only_all
def test_a_silent_peer_is_seen(browser: Browser, tmp_path: Path) -> None:
    """The page keeps its data and shows their age; it continues when the peer is back."""
    with peers_in(tmp_path) as peers:
        peer = peers.start("a")
        page = browser.new_page()
        page.goto(f"http://{peer.http}")
        expect(page.locator("main")).to_contain_text("of 1 alive")
        peer.kill()
        broken = page.locator(".broken-line")
        expect(broken).to_contain_text("a does not respond")
        expect(broken).to_contain_text("s ago")
        expect(page.locator("main")).to_contain_text("of 1 alive")
        peers.start("a", http=peer.http)
        expect(broken).to_have_text("")
        page.close()


def test_a_token_opens_the_page_and_its_scopes_hold(browser: Browser, tmp_path: Path) -> None:
    """The page stays at the same view, names the token, and offers only what that allows."""
    tokens = tmp_path / "tokens.toml"
    secret = "0123456789abcdef"
    scopes = '["read", "register:pay*", "kv:read:app/", "kv:read:[db]/", "kv:write:app/own"]'
    tokens.write_text(
        f'[reader]\ntoken = "{secret}"\nscopes = {scopes}\n'
        '[anonymous]\nscopes = ["register:*", "kv:write:"]'
    )
    tokens.chmod(0o600)
    with peers_in(tmp_path) as peers:
        peer = peers.start("a", "--http-token-file", str(tokens), "--data-dir", str(tmp_path / "d"))
        peer.register("orders", "one")
        peer.register("payments", "two")
        peer.ask(
            "POST", "/v1/kv", {"values": dict.fromkeys(("app/x", "app/own", "[db]/y", "z"), "1")}
        )
        page = browser.new_page()
        page.goto(f"http://{peer.http}/#/instances")
        page.get_by_label("Token").fill("wrong")
        page.keyboard.press("Enter")
        expect(page.locator("main")).to_contain_text("does not know this token")
        page.get_by_label("Token").fill(secret)
        page.keyboard.press("Enter")
        expect(page.get_by_label("Account")).to_contain_text("Signed in as reader")
        assert page.locator(".connection").inner_text() != "Offline"
        expect(page.locator("tbody", has_text="payments").get_by_role("button")).to_have_count(2)
        expect(page.locator("tbody", has_text="orders").get_by_role("button")).to_have_count(0)
        page.goto(f"http://{peer.http}/#/keys")
        expect(page.locator("tbody")).to_have_text(["app/own", "app/x"])
        page.get_by_role("link", name="[db]/").click()
        expect(page.locator("tbody")).to_have_text(["[db]/y"])
        for view, text, count in [
            ("keys/app%2Fx", "current", 0),
            ("keys/app%2Fown", "current", 2),
            ("members/a", "Details", 0),
            ("services/payments", "There are none", 0),
        ]:
            page.goto(f"http://{peer.http}/#/{view}")
            expect(page.locator("main")).to_contain_text(text)
            expect(page.locator("main :is(.title, header) button")).to_have_count(count)
        page.get_by_role("button", name="Sign out").click()
        expect(page.get_by_label("Token")).to_be_visible()
        assert page.evaluate("sessionStorage.length") == 0
        page.close()


def test_a_token_without_a_scope_for_keys_is_told_which(page: Page, tmp_path: Path) -> None:
    tokens = tmp_path / "tokens.toml"
    tokens.write_text('[anonymous]\nscopes = ["read"]')
    tokens.chmod(0o600)
    with peers_in(tmp_path) as peers:
        peer = peers.start("a", "--http-token-file", str(tokens))
        page.goto(f"http://{peer.http}/#/keys")
        expect(page.locator("main .notice")).to_contain_text("or kv:read: for all keys")
        page.close()


def status(demo: str) -> str:
    """Return the status of one instance."""
    return str(instance(demo)["status"])


def instance(demo: str) -> dict[str, Any]:
    """Return one instance, or an empty dictionary if it has ended."""
    found = send(f"{demo}/v1/services/orders?all", "GET")["instances"]
    return next((each for each in found if each["id"] == "orders-aarhus"), {})


def test_text_from_the_mesh_stays_text(page: Page, demo: str) -> None:
    """Markup in names, metadata and values is displayed as text, and no script runs."""
    bad = "<img src=x onerror=alert(1)>"
    page.on("dialog", lambda dialog: pytest.fail(f"it ran: {dialog.message}"))
    send(
        f"{demo}/v1/services/orders/instances/bad",
        "PUT",
        {"port": 1, "metadata": {"note": bad}, "tags": ["<script>"]},
    )
    send(f"{demo}/v1/kv", "POST", {"values": {"app/<b>": bad}})
    page.goto(f"{demo}/#/services/orders")
    expect(page.locator("tbody", has_text="bad")).to_contain_text(bad)
    page.goto(f"{demo}/#/keys/app%2F%3Cb%3E")
    expect(page.locator("pre")).to_contain_text(bad)
    assert page.locator("img[src=x]").count() == 0


@only_all
def test_the_keyboard_reaches_everything(page: Page, demo: str) -> None:
    """Tab reaches every link and button, and Enter follows a link."""
    page.goto(f"{demo}/#/services")
    expect(page.get_by_role("link", name="orders", exact=True)).to_be_visible()
    wanted = page.locator(":is(a[href], button:enabled, input, select):visible").count()
    reached = set()
    for _ in range(wanted + 3):
        page.keyboard.press("Tab")
        reached.add(
            page.evaluate("[...document.querySelectorAll('*')].indexOf(document.activeElement)")
        )
    assert len(reached) >= wanted
    page.get_by_role("link", name="orders", exact=True).focus()
    page.keyboard.press("Enter")
    expect(page.get_by_role("heading", name="orders", exact=True)).to_be_visible()


@only_all
@pytest.mark.parametrize("theme", ["light", "dark"])
@pytest.mark.parametrize("width", [320, 1440])
def test_everybody_can_use_it(browser: Browser, demo: str, theme: Any, width: int) -> None:
    """No view breaks an accessibility rule, or is wider than the screen."""
    send(f"{demo}/v1/kv", "POST", {"values": {"app/host": "10.0.0.7", RULES: CANARY}})
    page = browser.new_page(viewport={"width": width, "height": 800}, color_scheme=theme)
    page.set_default_timeout(LIMIT)
    broken = []
    for view in VIEWS:
        page.goto(f"{demo}/#/{view}")
        expect(page.locator("main h1")).to_be_visible()
        broken += [(view, *each) for each in violations(page)]
        assert page.evaluate("document.documentElement.scrollWidth") <= width
    page.close()
    assert not broken


@only_all
@pytest.mark.parametrize("program", ["nginx", "caddy"])
def test_it_works_behind_a_proxy_and_below_a_path(
    browser: Browser, tmp_path: Path, program: str
) -> None:
    """The proxy settings of the manual work under a public name, also for changes."""
    found = find_program("caddy" if program == "caddy" else "nginx-resolve")
    if found is None:
        pytest.skip(f"needs {program}")
    with peers_in(tmp_path) as peers:
        peer = peers.start("a")
        peer.register("orders", "one")
        with proxy(found, settings_of(program, peer.http), tmp_path) as site:
            page = browser.new_page()
            page.goto(f"{site}/registry/#/services/orders")
            page.get_by_role("button", name="Drain", exact=True).click()
            page.get_by_role("button", name="Drain it").click()
            expect(page.locator("tbody", has_text="one")).to_contain_text("OUT_OF_SERVICE")
            page.get_by_role("button", name="Undo").click()
            expect(page.locator("tbody .status")).to_have_text("UP")
            page.goto(f"{site}/registry/#/keys/app%2Fhost")
            for text in ("first", "second"):  # the second write has the stamp of the first
                page.get_by_role("button", name="Write another value").click()
                page.get_by_role("dialog").get_by_label("Value").fill(text)
                page.get_by_role("dialog").get_by_role("button", name="Write it").click()
                expect(page.locator("article").first).to_contain_text(text)
            page.close()


def settings_of(program: str, peer: str) -> str:
    """Return the manual's settings for a proxy in front of a peer."""
    manual = manual_page("reverse-proxy.md").read_text()
    settings = manual.partition(f"```{program}\n")[2].partition("```")[0]
    assert settings.count("127.0.0.1:8761") > 0
    return settings.replace("127.0.0.1:8761", peer)


@contextmanager
def proxy(program: str, settings: str, directory: Path) -> Iterator[str]:
    """Run nginx or Caddy without TLS; yield its public URL."""
    port, file = free_port(), directory / "proxy.conf"
    site = f"http://registry.example.com:{port}"
    if program.endswith("caddy"):
        named = f"{site} {{\n\tbind 127.0.0.1"
        settings = settings.replace("registry.example.com {", named)
        file.write_text(f"{{\n\tadmin off\n}}\n{settings}")
        command = [program, "run", "--adapter", "caddyfile", "--config", str(file)]
    else:
        file.write_text(
            f"daemon off; pid {directory}/nginx.pid; events {{}} http {{ access_log off;"
            f" server {{ listen 127.0.0.1:{port}; {settings} }} }}"
        )
        command = [program, "-p", str(directory), "-e", "stderr", "-c", str(file)]
    process = subprocess.Popen(command, env={**os.environ, "HOME": str(directory)})
    try:
        eventually(partial(is_open, port), LIMIT / 1000)
        yield site
    finally:
        process.terminate()
        process.wait()


def is_open(port: int) -> bool:
    """Whether a program listens on the port."""
    with socket.socket() as asking:
        return asking.connect_ex(("127.0.0.1", port)) == 0
