"""Each action of the dashboard, in a real browser: its effect at a real peer, and its undo."""

import signal
import time
from collections.abc import Callable, Iterator
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, Locator, Page, expect
from real.command_line import gossamer
from real.needed import only_all
from real.processes import Peers, RunningPeer, eventually

# In seconds; generous, because a busy machine is slow.
LIMIT = 30
# In milliseconds: a little more than the time for an undo.
AFTER_UNDO = 10_500
ONE = "/v1/services/orders/instances/one"
RULES, CANARY = "gossamer/traffic/orders", 'canary = "v2 5%"'
FAILOVER = "gossamer/failover/orders"


# Automatic, so that it outlives the page, which would log its end.
@pytest.fixture(autouse=True)
def peer(peers: Peers) -> RunningPeer:
    """Return a peer with one instance."""
    peer = peers.start("a", "--profile", "local")
    peer.register("orders", "one")
    return peer


def visit(page: Page, peer: RunningPeer, view: str) -> None:
    """Open a view, with a clock that the test can put forward."""
    page.clock.install()
    page.goto(f"http://{peer.http}/#/{view}")


@pytest.fixture
def refused(browser: Browser) -> Iterator[Page]:
    """Yield a page whose console may have refused requests, but no error of a script."""
    page = browser.new_page()
    errors: list[str] = []
    page.on("pageerror", lambda error: errors.append(str(error)))
    yield page
    page.close()
    assert not errors


def ask(place: Page | Locator, button: str, **fields: str) -> Locator:
    """Press a button, fill in the fields of its question, and return that."""
    place.get_by_role("button", name=button).first.click()
    dialog = (place if isinstance(place, Page) else place.page).get_by_role("dialog")
    for label, value in fields.items():
        dialog.get_by_label(label).fill(value)
    return dialog


def press(place: Page | Locator, button: str) -> None:
    place.get_by_role("button", name=button).last.click()


def act(place: Page | Locator, button: str, verb: str, **fields: str) -> None:
    """Press a button, fill in the fields of its question, and confirm it."""
    press(ask(place, button, **fields), verb)


def undo(page: Page) -> None:
    """Undo the last action, and let its messages disappear."""
    page.get_by_role("button", name="Undo").last.click()
    expect(page.locator(".toasts")).to_contain_text("Undone")
    page.clock.fast_forward(AFTER_UNDO)
    expect(page.locator(".toast")).to_have_count(0)


def becomes(read: Callable[[], object], wanted: object) -> None:
    """Wait until the peer has this value."""
    eventually(lambda: read() == wanted, LIMIT, pause=0.05, what=repr(wanted))


def changes_of(page: Page) -> list[str]:
    """Return a list that gets each request of the page that changes something."""
    sent: list[str] = []
    page.on("request", lambda each: None if each.method == "GET" else sent.append(each.method))
    return sent


def override(peer: RunningPeer) -> tuple[str, str | None] | None:
    """Return the status of the instance and the reason of its override; None after its end."""
    code, found = peer.ask("GET", ONE)
    return None if code == 404 else (found["status"], found.get("override", {}).get("reason"))


def write(peer: RunningPeer, key: str, text: str) -> None:
    """Write a key, as another program would."""
    assert peer.ask("POST", "/v1/kv", {"values": {key: text}})[0] == 200


def entry(peer: RunningPeer, key: str) -> dict[str, Any]:
    """Return the details of a key's value; empty if it has none."""
    return next(iter(peer.ask("GET", f"/v1/kv/{key}?details")[1].get("items", ())), {})


def value(peer: RunningPeer, key: str) -> Any:
    """Return the value of a key, or None."""
    return entry(peer, key).get("value")


@only_all
@pytest.mark.parametrize("view", ["services/orders", "instances", "members/a"])
def test_an_instance_is_taken_out(page: Page, peer: RunningPeer, view: str) -> None:
    """Each view that lists instances can do it."""
    visit(page, peer, view)
    act(page.locator("tbody", has_text="one"), "Drain", "Drain it", Reason="new disk")
    becomes(lambda: override(peer), ("OUT_OF_SERVICE", "new disk"))
    undo(page)
    assert override(peer) == ("UP", None)


@only_all
def test_an_override_is_cleared(page: Page, peer: RunningPeer) -> None:
    """Undo restores its status and its reason, and it still expires."""
    peer.ask("PUT", f"{ONE}/status", {"status": "DOWN", "reason": "slow", "expires": 3600})
    visit(page, peer, "services/orders")
    act(page.locator("tbody", has_text="one"), "Clear", "Clear it")
    becomes(lambda: override(peer), ("UP", None))
    undo(page)
    assert override(peer) == ("DOWN", "slow")
    assert peer.ask("GET", ONE)[1]["override"]["expires_at"]


def test_an_instance_is_deregistered(page: Page, peer: RunningPeer) -> None:
    """It ends at once, and nothing is left to remove an instance that registers under its id."""
    visit(page, peer, "services/orders")
    sent = changes_of(page)
    act(page.locator("tbody", has_text="one"), "Deregister", "Deregister it")
    expect(page.locator(".toast")).to_have_text("Deregister one: done")
    assert override(peer) is None
    peer.register("orders", "one")
    page.clock.fast_forward(AFTER_UNDO)
    expect(page.locator(".toast")).to_have_count(0)
    assert (sent, override(peer)) == (["DELETE"], ("UP", None))


def test_a_maintenance_begins(page: Page, peer: RunningPeer) -> None:
    """Lookups lose the instances of the peer, and its page gives the reason."""
    visit(page, peer, "members/a")
    act(page, "Take this peer out of service", "Take it out", Reason="<b>kernel</b>")
    expect(page.locator(".member-verdict")).to_contain_text("<b>kernel</b>")
    assert peer.info()["maintenance"]["reason"] == "<b>kernel</b>"
    assert peer.lookup("orders") == set()
    undo(page)
    assert peer.info()["maintenance"] is None
    assert peer.lookup("orders") == {"one"}


@only_all
def test_a_maintenance_ends(page: Page, peer: RunningPeer) -> None:
    """Undo begins it again with its reason."""
    peer.ask("PUT", "/v1/maintenance", {"reason": "kernel"})
    visit(page, peer, "members/a")
    act(page, "End the maintenance", "End maintenance")
    becomes(lambda: peer.lookup("orders"), {"one"})
    undo(page)
    assert peer.info()["maintenance"]["reason"] == "kernel"


def test_the_end_of_a_maintenance_names_a_drain_that_still_holds(page, peer):
    assert gossamer("maintenance", "on", "--member", "a", "--force", http=peer.http).code == 0
    peer.ask("PUT", "/v1/maintenance", {})
    visit(page, peer, "members/a")
    dialog = ask(page, "End the maintenance")
    expect(dialog).to_contain_text('"gossamer maintenance off --member a"')
    press(dialog, "End maintenance")
    expect(page.locator(".toast")).to_contain_text("a: instances stay out of service")
    assert (peer.info()["maintenance"], peer.lookup("orders")) == (None, set())


def test_the_page_of_a_deregistered_instance_says_so(refused, peer):
    visit(refused, peer, "instances/one?service=orders")
    act(refused, "Deregister", "Deregister it")
    expect(refused.locator("main .notice")).to_contain_text("This instance is not registered.")


@only_all
@pytest.mark.parametrize("view", ["members", "members/b"])
def test_a_dead_member_is_forgotten(page: Page, peers: Peers, peer: RunningPeer, view: str) -> None:
    """The question has the warning that the commands give."""
    other = peers.start("b", "--profile", "local", "--join", peer.gossip)
    becomes(lambda: peer.members().get("b"), "alive")
    other.kill()
    becomes(lambda: peer.members()["b"], "dead")
    visit(page, peer, view)
    dialog = ask(page, "Forget")
    expect(dialog).to_contain_text("Never forget members during a partition")
    press(dialog, "Forget it")
    becomes(lambda: peer.members("dead"), {})


@only_all
def test_a_loss_is_accepted(page: Page, peers: Peers, peer: RunningPeer) -> None:
    """The preserved instances of a silent peer go at once."""
    other = peers.start("b", "--profile", "local", "--join", peer.gossip)
    other.register("orders", "two", port=8081)
    becomes(lambda: peer.lookup("orders"), {"one", "two"})
    other.signal(signal.SIGSTOP)  # a killed peer refuses packets, which proves its end
    eventually(lambda: peer.info()["preserved"], 2 * LIMIT, pause=0.1)
    visit(page, peer, "")
    act(page, "Accept the loss", "Drop them")
    becomes(lambda: peer.lookup("orders"), {"one"})


@only_all
def test_traffic_rules_are_changed(page: Page, peer: RunningPeer) -> None:
    """Undo writes the rules before."""
    write(peer, RULES, CANARY)
    visit(page, peer, "services/orders")
    act(page, "Edit rules", "Write it", Value='canary = "v2 7%"')
    becomes(lambda: value(peer, RULES), 'canary = "v2 7%"')
    undo(page)
    assert value(peer, RULES) == CANARY


@only_all
def test_traffic_rules_are_ended(page: Page, peer: RunningPeer) -> None:
    """As with the command, the failover rule ends too. Undo writes both again."""
    write(peer, RULES, CANARY)
    write(peer, FAILOVER, 'failover = "nearest"')
    visit(page, peer, "services/orders")
    act(page, "Remove rules", "Remove rules")
    becomes(lambda: (value(peer, RULES), value(peer, FAILOVER)), ("none", "none"))
    undo(page)
    assert (value(peer, RULES), value(peer, FAILOVER)) == (CANARY, 'failover = "nearest"')


@only_all
@pytest.mark.parametrize("before", ["old", None])
def test_a_key_is_written(page: Page, peer: RunningPeer, before: str | None) -> None:
    """Undo writes the value before, or deletes a key that had none."""
    if before:
        write(peer, "app/host", before)
    visit(page, peer, "keys/app%2Fhost")
    expect(page.locator("main")).to_contain_text(before or "has no value")
    act(page, "Write another value", "Write it", Value="new\nlines")
    becomes(lambda: value(peer, "app/host"), "new\nlines")
    undo(page)
    assert value(peer, "app/host") == before


@only_all
def test_an_earlier_value_is_written_again(page: Page, peer: RunningPeer) -> None:
    """Undo returns to the later one."""
    write(peer, "app/host", "first")
    write(peer, "app/host", "second")
    visit(page, peer, "keys/app%2Fhost")
    act(page, "Write it again", "Write it")
    becomes(lambda: value(peer, "app/host"), "first")
    undo(page)
    assert value(peer, "app/host") == "second"


@only_all
def test_a_key_is_deleted(page: Page, peer: RunningPeer) -> None:
    """Undo writes its value again."""
    write(peer, "app/host", "first")
    visit(page, peer, "keys/app%2Fhost")
    act(page, "Delete", "Delete it")
    becomes(lambda: value(peer, "app/host"), None)
    undo(page)
    assert value(peer, "app/host") == "first"


@pytest.mark.parametrize("has_disk", [False, True])
def test_an_unsaved_change_is_marked(page, peers, peer, tmp_path: Path, has_disk):
    """That holds for an undo too, but not for a later action that needs no saving."""
    if has_disk:
        peer = peers.start("b", "--profile", "local", "--data-dir", str(tmp_path / "data"))
        peer.register("orders", "one")
    visit(page, peer, "keys/k")
    marked = page.locator(".toast.warn", has_text="not saved yet")
    act(page, "Write another value", "Write it", Value="new")
    expect(page.locator(".toast")).to_contain_text("Write k: done")
    expect(marked).to_have_count(0 if has_disk else 1)
    press(page, "Undo")
    expect(page.locator(".toast")).to_contain_text("Undone")
    expect(marked).to_have_count(0 if has_disk else 1)
    page.evaluate("location.hash = '#/instances'")
    act(page, "Deregister", "Deregister it")
    expect(page.locator(".toast").last).to_have_text("Deregister one: done")


# Values that end

ENDS = pytest.mark.parametrize(
    ("option", "words"),
    [("--ttl=1h", "ends at "), ("--instance=orders/one", "ends when orders/one is removed")],
)


def put(peer, *arguments):
    assert gossamer("kv", "put", *arguments, http=peer.http).code == 0


def ends(peer, key):
    found = entry(peer, key)
    return bool(found["expires_at"] or found["instance"])


@ENDS
def test_a_restored_value_is_permanent(page, peer, option, words):
    """Undo returns to the value that ends."""
    write(peer, "k", "a")
    put(peer, "k", "b", option)
    visit(page, peer, "keys/k")
    dialog = ask(page, "Write it again")
    expect(dialog).to_contain_text(words)
    press(dialog, "Write it")
    becomes(lambda: value(peer, "k"), "a")
    assert not ends(peer, "k")
    undo(page)
    assert (value(peer, "k"), ends(peer, "k")) == ("b", True)


@pytest.mark.parametrize("option", ["--ttl=5", "--instance=orders/one"])
def test_a_value_that_has_ended_is_not_current(page, peer, option):
    """The open page notices the end, and a new write meets no conflict."""
    write(peer, "k", "off")
    visit(page, peer, "keys/k")
    expect(page.locator("article", has_text="current")).to_contain_text("off")
    put(peer, "k", "on", option)
    expect(page.locator("article")).to_have_count(2)
    peer.ask("DELETE", ONE)
    expect(page.locator("main")).to_contain_text("The key has no value.")
    expect(page.get_by_text("current")).to_have_count(0)
    expect(page.get_by_role("button", name="Delete")).to_have_count(0)
    expect(page.get_by_role("button", name="Write it again")).to_have_count(2)
    act(page, "Write another value", "Write it", Value="new")
    expect(page.locator(".toast")).to_contain_text("Write k: done")
    assert (value(peer, "k"), ends(peer, "k")) == ("new", False)


@ENDS
def test_an_edit_keeps_the_end_only_on_request(page, peer, option, words):
    """The browser's clock is a day ahead, which must not shorten the TTL."""
    put(peer, "k", "old", option)
    page.clock.install(time=time.time() + 86_400)
    page.goto(f"http://{peer.http}/#/keys/k")
    expect(page.locator("main .notice")).to_contain_text(words)
    dialog = ask(page, "Write another value", Value="kept")
    expect(dialog).to_contain_text(words)
    dialog.get_by_label("Keep the end").check()
    press(dialog, "Write it")
    expect(page.locator(".toast")).to_contain_text(f"done; it {words}")
    expect(page.locator("article", has_text="current")).to_contain_text("kept")
    if end := entry(peer, "k")["expires_at"]:
        assert 3400 < datetime.fromisoformat(end).timestamp() - time.time() < 3605
    act(page, "Write another value", "Write it", Value="new")
    becomes(lambda: value(peer, "k"), "new")
    assert not ends(peer, "k")


def test_a_key_page_warns_as_the_command_does(page, peer):
    def degrade(route):
        overview = route.fetch().json()
        overview["info"]["reasons"] = [{"code": "isolated", "text": "no member responds"}]
        route.fulfill(json=overview)

    page.route("**/v1/overview*", degrade)
    visit(page, peer, "keys/k")
    expect(page.locator("main")).to_contain_text("may lack the latest value:no member responds")
    page.unroute_all(behavior="ignoreErrors")


def test_removed_rules_do_not_inherit_an_end(page, peer):
    put(peer, RULES, CANARY, "--ttl=1h")
    visit(page, peer, "services/orders")
    expect(page.locator("main")).to_contain_text("These rules end at ")
    act(page, "Remove rules", "Remove rules")
    becomes(lambda: value(peer, RULES), "none")
    assert not ends(peer, RULES)


# Connections


@pytest.mark.parametrize("view", ["keys/k", "services/orders"])
def test_three_windows_hold_one_connection_each(browser, peer, view):
    """They share the browser's six, and all show an action of one."""
    write(peer, "k", "old")
    with browser.new_context() as context:
        sent = []
        context.on("request", lambda request: sent.append(request.url))
        windows = [context.new_page() for _ in range(3)]
        for window in windows:
            window.goto(f"http://{peer.http}/#/{view}")
            expect(window.locator(".connection")).to_have_text("Live")
        if view == "keys/k":
            act(windows[0], "Write another value", "Write it", Value="edited")
        else:
            act(windows[0], "Drain", "Drain it", Reason="edited")
        for window in windows:
            expect(window.locator("main")).to_contain_text("edited")
        press(windows[0], "Undo")
        expect(windows[0].locator(".toast")).to_contain_text("Undone")
        assert not [url for url in sent if "wait=" in url]
        assert len([url for url in sent if "v1/events?last" in url]) == 3


def test_a_frozen_peer_is_offline_and_an_undo_is_pending(refused, peer):
    refused.goto(f"http://{peer.http}/#/keys/k")
    act(refused, "Write another value", "Write it", Value="new")
    expect(refused.locator(".toast")).to_contain_text("done")
    peer.signal(signal.SIGSTOP)
    try:
        press(refused, "Undo")
        expect(refused.locator(".toast")).to_have_text("Undoing …")
        # Well before the page's data counts as old.
        expect(refused.locator(".connection")).to_have_text("Offline", timeout=12_000)
    finally:
        peer.signal(signal.SIGCONT)
    expect(refused.locator(".toast")).to_contain_text("Undone")
    expect(refused.locator(".connection")).to_have_text("Live")


# What the page has not seen


@pytest.mark.parametrize(
    ("view", "button", "key", "before"),
    [
        ("keys/app%2Fhost", "Write another value", "app/host", CANARY),
        ("keys/app%2Fhost", "Write another value", "app/host", None),
        pytest.param("services/orders", "Edit rules", RULES, CANARY, marks=only_all),
    ],
)
def test_the_editor_shows_a_write_that_came_meanwhile(
    refused, peers, peer, view, button, key, before
):
    """It keeps your text, and Undo restores the write that you have then replaced."""
    other = peers.start("b", "--profile", "local", "--join", peer.gossip)
    if before:
        write(peer, key, before)
    visit(refused, peer, view)
    dialog = ask(refused, button, Value="retries = 1")
    write(other, key, "retries = 2")
    becomes(lambda: value(peer, key), "retries = 2")
    dialog.get_by_role("button", name="Write it").dblclick(delay=200)
    expect(dialog.get_by_role("alert")).to_contain_text("has changed meanwhile: b wrote")
    expect(dialog.locator("pre")).to_have_text("retries = 2")
    expect(dialog.get_by_label("Value")).to_have_value("retries = 1")
    assert value(peer, key) == "retries = 2"
    press(dialog, "Write it")
    becomes(lambda: value(peer, key), "retries = 1")
    undo(refused)
    assert value(peer, key) == "retries = 2"


@pytest.mark.parametrize(
    ("button", "verb", "later"),
    [
        ("Write another value", "Write it", ["theirs"]),
        pytest.param("Write it again", "Write it", ["theirs"], marks=only_all),
        pytest.param("Delete", "Delete it", ["theirs"], marks=only_all),
        ("Delete", "Delete it", ["theirs", None]),
    ],
)
def test_undo_keeps_a_later_write(refused, peer, button, verb, later):
    for text in ("first", "second"):
        write(peer, "k", text)
    visit(refused, peer, "keys/k")
    act(refused, button, verb)
    expect(refused.locator(".toast")).to_contain_text("done")
    for text in later:
        write(peer, "k", text)
    press(refused, "Undo")
    expect(refused.locator(".toast.bad")).to_contain_text("The value has changed since then")
    assert value(peer, "k") == later[-1]


@pytest.mark.parametrize(
    "selector", [(), ("--host", "127.0.0.1", "--force"), ("--instance", "orders/one", "--force")]
)
@pytest.mark.parametrize("own", [None, "new disk"])
def test_undo_never_copies_a_maintenance(page, peer, selector, own):
    """After the maintenance, the instance has the override that it had before, or none."""
    peer.register("orders", "one", address="127.0.0.1")
    if own:
        peer.ask("PUT", f"{ONE}/status", {"status": "OUT_OF_SERVICE", "reason": own})
    assert gossamer("maintenance", "on", *selector, http=peer.http).code == 0
    visit(page, peer, "services/orders")
    act(page, "Undrain", "Undrain it")
    expect(page.locator(".toast")).to_contain_text("it stays out of service")
    if own:  # its own drain outlasts the maintenance, so no message may blame that
        press(page, "Undo")
        expect(page.locator(".toast", has_text="Undone")).to_have_text("Undone")
    expect(page.get_by_role("button", name="Undo")).to_have_count(0)
    assert gossamer("maintenance", "off", *selector[:2], http=peer.http).code == 0
    becomes(lambda: override(peer), ("OUT_OF_SERVICE" if own else "UP", own))


def test_an_override_that_came_meanwhile_stays(page, peers, peer):
    """A report of the instance is no such change, and it may live at another peer."""
    other = peers.start("b", "--profile", "local", "--join", peer.gossip)
    becomes(lambda: other.lookup("orders"), {"one"})
    visit(page, other, "instances")
    dialog = ask(page, "Drain", Reason="mine")
    expect(dialog).to_contain_text("orders is left with nothing UP")
    other.ask("PUT", f"{ONE}/status", {"status": "DOWN", "reason": "theirs"})
    press(dialog, "Drain it")
    expect(dialog.get_by_role("alert")).to_contain_text("has set it to DOWN: theirs")
    press(dialog, "Drain it")
    becomes(lambda: override(peer), ("OUT_OF_SERVICE", "mine"))
    peer.ask("PUT", f"{ONE}/report", {"status": "DOWN"})
    becomes(lambda: other.ask("GET", ONE)[1]["own_status"], "DOWN")
    undo(page)
    assert override(other) == ("DOWN", "theirs")

    expect(page.locator("tbody")).to_contain_text("theirs")
    act(page, "Clear", "Clear it")
    expect(page.locator(".toast")).to_contain_text("done; it is DOWN")
    other.ask("PUT", f"{ONE}/status", {"status": "OUT_OF_SERVICE", "reason": "later"})
    press(page, "Undo")
    expect(page.locator(".toast.bad")).to_contain_text("OUT_OF_SERVICE: later")
    assert override(other) == ("OUT_OF_SERVICE", "later")


def test_a_later_registration_is_not_deregistered(page, peer):
    visit(page, peer, "instances/one?service=orders")
    dialog = ask(page, "Deregister")
    peer.register("orders", "one", port=9090)
    press(dialog, "Deregister it")
    expect(dialog.get_by_role("alert")).to_contain_text("registered again")
    assert peer.lookup("orders") == {"one"}
    page.evaluate("location.hash = '#/members'")
    expect(dialog).to_have_count(0)


def test_undo_keeps_a_later_maintenance(page, peer):
    visit(page, peer, "members/a")
    act(page, "Take this peer out of service", "Take it out", Reason="mine")
    expect(page.locator(".toast")).to_contain_text("left with nothing UP: orders")
    peer.ask("PUT", "/v1/maintenance", {"reason": "theirs"})
    press(page, "Undo")
    expect(page.locator(".toast.bad")).to_contain_text("has begun a maintenance: theirs")
    assert peer.info()["maintenance"]["reason"] == "theirs"


def test_an_action_at_a_stopped_peer_is_named(refused, peer):
    visit(refused, peer, "services/orders")
    dialog = ask(refused, "Deregister")
    peer.kill()
    press(dialog, "Deregister it")
    expect(dialog.get_by_role("alert")).to_contain_text("Deregister one: the peer did not respond")


@pytest.mark.parametrize(
    ("before", "typed", "after"),
    [
        ("\na\r\nb\nc\r", {}, "\na\r\nb\nc\r"),
        ("a\r\nb", {"Value": "a\nc\n"}, "a\r\nc\r\n"),
        ("a\r\nb\nc\rd\ne", {"Value": "new\na\nB\nc\ne"}, "new\r\na\r\nB\nc\re"),
    ],
)
def test_a_double_click_writes_once_and_line_ends_stay(page, peer, before, typed, after):
    write(peer, "k", before)
    visit(page, peer, "keys/k")
    sent = changes_of(page)
    ask(page, "Write another value", **typed).get_by_role("button", name="Write it").dblclick()
    expect(page.locator(".toast")).to_contain_text("done")
    assert (sent, value(peer, "k")) == (["PUT"], after)


def test_plain_text_never_replaces_an_encrypted_value(refused, peer, tmp_path: Path):
    """That holds for an editor that was opened before, and for earlier values."""
    assert gossamer("keygen", str(key := tmp_path / "kv.key")).code == 0
    write(peer, "k", "plain")
    visit(refused, peer, "keys/k")
    dialog = ask(refused, "Write another value", Value="leak")
    assert gossamer("kv", "put", "k", "x", "--kv-key-file", str(key), http=peer.http).code == 0
    encrypted, sent = value(peer, "k"), changes_of(refused)
    for _ in range(2):
        press(dialog, "Write it")
        expect(dialog.get_by_role("alert")).to_contain_text("The value is encrypted")
    press(dialog, "Cancel")
    expect(refused.locator("article").first).to_contain_text("an encrypted value")
    expect(refused.get_by_role("button", name="Write it again")).to_have_count(0)
    expect(ask(refused, "Write another value")).to_contain_text(
        "gossamer kv put --kv-key-file FILE k"
    )
    expect(dialog.get_by_role("button")).to_have_text(["Close"])
    assert (sent, value(peer, "k")) == (["PUT"], encrypted)


# Actions with two writes, and requests in flight

NEAREST, TO_US = 'failover = "nearest"', 'failover = "us"'


def both_rules(peer):
    return value(peer, RULES), value(peer, FAILOVER)


def ask_to_remove_rules(page, peer):
    write(peer, RULES, CANARY)
    write(peer, FAILOVER, NEAREST)
    visit(page, peer, "services/orders")
    dialog = ask(page, "Remove rules")
    expect(dialog.locator("pre")).to_have_text(f"{CANARY}\n{NEAREST}")
    return dialog


def write_before_the_page(page, peer, key, text):
    """Let another write win against the page's next one to this key."""

    def overtake(route):
        if route.request.method == "PUT":
            write(peer, key, text)
        route.continue_()

    page.route(f"**/v1/kv/{key}*", overtake)


def test_rules_are_removed_only_as_they_were_shown(page, peer):
    dialog = ask_to_remove_rules(page, peer)
    write(peer, FAILOVER, TO_US)
    press(dialog, "Remove rules")
    expect(dialog.get_by_role("alert")).to_contain_text("changed meanwhile")
    expect(dialog.get_by_role("alert")).to_contain_text(TO_US)
    assert both_rules(peer) == (CANARY, TO_US)
    press(dialog, "Remove rules")
    becomes(lambda: both_rules(peer), ("none", "none"))

    write(peer, FAILOVER, NEAREST)
    press(page, "Undo")
    expect(page.locator(".toast.bad")).to_contain_text("not done. Someone has changed the failover")
    assert both_rules(peer) == ("none", NEAREST)


@pytest.mark.parametrize("verb", ["removed", "restored"])
def test_half_an_action_is_named(refused, peer, verb):
    dialog = ask_to_remove_rules(refused, peer)
    if verb == "restored":
        press(dialog, "Remove rules")
        expect(refused.locator(".toast")).to_contain_text("done")
    write_before_the_page(refused, peer, FAILOVER, TO_US)
    press(refused, "Undo" if verb == "restored" else "Remove rules")
    expect(refused.locator(".toast.bad")).to_contain_text(
        f"{verb} the rules within the region, but not the failover rule."
    )
    assert both_rules(peer) == (CANARY if verb == "restored" else "none", TO_US)
    refused.unroute_all(behavior="ignoreErrors")


def test_a_lone_failover_rule_is_shown_and_removed(page, peer):
    write(peer, FAILOVER, NEAREST)
    visit(page, peer, "services/orders")
    expect(page.locator("main")).to_contain_text(f"Across regions: {NEAREST}")
    act(page, "Remove rules", "Remove rules")
    becomes(lambda: both_rules(peer), (None, "none"))
    undo(page)
    assert both_rules(peer) == (None, NEAREST)


def test_a_sent_request_never_looks_cancelled(refused, peer):
    write(peer, "k", "old")
    refused.goto(f"http://{peer.http}/#/keys/k")
    dialog = ask(refused, "Delete")
    peer.signal(signal.SIGSTOP)
    try:
        press(dialog, "Delete it")
        expect(dialog).to_contain_text("The request is already sent")
        press(dialog, "Close")
        expect(refused.locator(".toast")).to_contain_text("Delete k: already sent")
        refused.evaluate("location.hash = '#/'")
        expect(refused.locator(".verdict h1")).to_contain_text("Last known", timeout=12_000)
    finally:
        peer.signal(signal.SIGCONT)
    expect(refused.locator(".toast")).to_contain_text("Delete k: done")
    assert value(peer, "k") is None


def test_an_undo_names_the_maintenance_that_still_holds(page, peer):
    visit(page, peer, "services/orders")
    act(page, "Drain", "Drain it")
    expect(page.locator(".toast")).to_contain_text("done")
    peer.ask("PUT", "/v1/maintenance", {})
    press(page, "Undo")
    expect(page.locator(".toasts")).to_contain_text("Undone; it stays out of service, since the")


def test_an_undo_that_begins_a_maintenance_names_its_impact(page, peer):
    peer.ask("PUT", "/v1/maintenance", {})
    visit(page, peer, "members/a")
    act(page, "End the maintenance", "End maintenance")
    press(page, "Undo")
    expect(page.locator(".toasts")).to_contain_text("Undone; left with nothing UP: orders.")


@pytest.mark.parametrize("status", [502, 504])
def test_the_error_of_a_proxy_is_no_refusal(refused, peer, status):
    def lose_the_response(route):
        route.fetch()
        route.fulfill(status=status, body="<h1>Bad Gateway</h1>")

    visit(refused, peer, "services/orders")
    refused.route(f"**{ONE}/status*", lose_the_response)
    act(refused, "Drain", "Drain it")
    expect(refused.get_by_role("dialog").get_by_role("alert")).to_contain_text("did not respond")
    assert override(peer) == ("OUT_OF_SERVICE", None)
