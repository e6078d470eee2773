"""Each action of the dashboard, in a real browser: its effect at a real peer, and its undo."""

import signal
from collections.abc import Callable
from typing import Any

import pytest
from playwright.sync_api import Locator, Page, expect
from real.needed import only_all
from real.processes import Peers, RunningPeer, eventually

# In seconds; generous, because a busy machine is slow.
LIMIT = 30
# In milliseconds: a little more than the time for an undo.
AFTER_UNDO = 10_500
ONE = "/v1/services/orders/instances/one"
RULES, CANARY = "gossamer/traffic/orders", 'canary = "v2 5%"'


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


def act(place: Page | Locator, button: str, verb: str, **fields: str) -> None:
    """Press a button, fill in the fields of its question, and confirm it."""
    place.get_by_role("button", name=button).first.click()
    dialog = (place if isinstance(place, Page) else place.page).get_by_role("dialog")
    for label, value in fields.items():
        dialog.get_by_label(label).fill(value)
    dialog.get_by_role("button", name=verb).click()


def undo(page: Page) -> None:
    """Undo the last action, and let the time pass in which it would have been finished."""
    page.get_by_role("button", name="Undo").last.click()
    expect(page.locator(".toasts")).to_contain_text("Undone")
    page.clock.fast_forward(AFTER_UNDO)
    expect(page.locator(".toast")).to_have_count(0)


def finish(page: Page) -> None:
    """Let the time for an undo pass."""
    expect(page.get_by_role("button", name="Undo")).to_be_visible()
    page.clock.fast_forward(AFTER_UNDO)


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


def value(peer: RunningPeer, key: str) -> Any:
    """Return the value of a key, or None."""
    items = peer.ask("GET", f"/v1/kv/{key}?details")[1].get("items")
    return items[0]["value"] if items else None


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


@only_all
def test_an_instance_is_deregistered(page: Page, peer: RunningPeer) -> None:
    """It is out of service at once, and ends when the time for an undo is over."""
    peer.register("orders", "two", port=8081)
    visit(page, peer, "services/orders")
    row = page.locator("tbody", has_text="one")
    act(row, "Deregister", "Deregister it")
    becomes(lambda: peer.lookup("orders"), {"two"})
    undo(page)
    assert override(peer) == ("UP", None)
    act(row, "Deregister", "Deregister it")
    finish(page)
    becomes(lambda: override(peer), None)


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


@only_all
@pytest.mark.parametrize("view", ["members", "members/b"])
def test_a_dead_member_is_forgotten(page: Page, peers: Peers, peer: RunningPeer, view: str) -> None:
    """This cannot be taken back, so nothing is sent while you can undo it."""
    other = peers.start("b", "--profile", "local", "--join", peer.gossip)
    becomes(lambda: peer.members().get("b"), "alive")
    other.kill()
    becomes(lambda: peer.members()["b"], "dead")
    visit(page, peer, view)
    sent = changes_of(page)
    act(page, "Forget", "Forget it")
    undo(page)
    assert (sent, peer.members()["b"]) == ([], "dead")
    act(page, "Forget", "Forget it")
    finish(page)
    becomes(lambda: peer.members("dead"), {})


@only_all
def test_a_loss_is_accepted(page: Page, peers: Peers, peer: RunningPeer) -> None:
    """The preserved instances of a silent peer stay after an undo, and go without one."""
    other = peers.start("b", "--profile", "local", "--join", peer.gossip)
    other.register("orders", "two", port=8081)
    becomes(lambda: peer.lookup("orders"), {"one", "two"})
    other.signal(signal.SIGSTOP)  # a killed peer refuses packets, which proves its end
    eventually(lambda: peer.info()["preserved"], 2 * LIMIT, pause=0.1)
    visit(page, peer, "")
    sent = changes_of(page)
    act(page, "Accept the loss", "Drop them")
    undo(page)
    assert (sent, peer.lookup("orders")) == ([], {"one", "two"})
    act(page, "Accept the loss", "Drop them")
    finish(page)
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
    """Undo writes them again."""
    write(peer, RULES, CANARY)
    visit(page, peer, "services/orders")
    act(page, "Remove rules", "Remove rules")
    becomes(lambda: value(peer, RULES), "none")
    undo(page)
    assert value(peer, RULES) == CANARY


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
