"""The dashboard and the commands say in the same words which instances get no calls."""

import pytest
from playwright.sync_api import expect
from real.command_line import gossamer
from real.processes import eventually

from gossamer.cli.common.client import PeerClient, read_peer
from gossamer.cli.top._screen import _instance_cells, _service_cells, describe_instance
from gossamer.cli.top._screen_data import MeshView

STANDBY = "gets no calls, because it is a standby with weight 0"
NO_SHARE = "gets no calls, because the canary rule v2 0% gives its version no share"
WARNING = "Calls to orders will go to new, although the canary rule v2 0% gives its version no"


# Automatic, so that it outlives the page, which would log its end.
@pytest.fixture(autouse=True)
def peer(peers):
    peer = peers.start("a", "--profile", "local")
    fields = {"one": {}, "two": {}, "new": {"tags": ["v2"]}, "spare": {"weight": 0}}
    for port, (name, more) in enumerate(fields.items(), 8001):
        body = {"port": port, "ttl": 600, **more}
        assert peer.ask("PUT", f"/v1/services/orders/instances/{name}", body)[0] == 201
    run(peer, "canary", "orders", "v2", "0%")
    return peer


def run(peer, *arguments):
    done = gossamer(*arguments, "--http", peer.http)
    assert done.code == 0, done
    return done


@pytest.mark.parametrize("width", [1280, 375])
def test_each_page_says_why_and_raises_no_alarm(page, peer, width):
    page.set_viewport_size({"width": width, "height": 800})
    for view in "services/orders", "instances", "members/a":
        page.goto(f"http://{peer.http}/#/{view}")
        for words in STANDBY, NO_SHARE:
            expect(page.get_by_text(words)).to_be_visible()
        expect(page.locator(".status.off", has_text="UP, no calls")).to_have_count(2)
    page.goto(f"http://{peer.http}/#/instances/new?service=orders")
    expect(page.locator(".notice.calm")).to_have_text(NO_SHARE)
    page.goto(f"http://{peer.http}/#/services")
    expect(page.get_by_text("2 get no calls")).to_be_visible()
    page.goto(f"http://{peer.http}/#/")
    expect(page.locator(".verdict h1")).to_have_text("All is well")


def test_a_drain_warns_also_if_a_colleague_was_faster(page, peer):
    page.goto(f"http://{peer.http}/#/instances/one?service=orders")
    with page.expect_response(lambda response: "no-calls" in response.url):
        page.get_by_role("button", name="Drain").click()
    dialog = page.get_by_role("dialog")
    assert "will go to" not in run(peer, "drain", "orders", "two").err
    dialog.get_by_role("button", name="Drain it").click()
    expect(dialog.get_by_role("alert")).to_contain_text(WARNING)
    assert peer.ask("GET", "/v1/services/orders/instances/one")[1]["status"] == "UP"

    dialog.get_by_role("button", name="Cancel").click()
    page.get_by_role("button", name="Drain").click()
    expect(dialog.locator(".notice")).to_contain_text(WARNING)
    dialog.get_by_role("button", name="Drain it").click()
    expect(page.locator(".toast")).to_contain_text("done")


def test_the_commands_use_the_same_words(peer):
    printed = run(peer, "lookup", "orders").out
    assert printed.count(STANDBY) == printed.count(NO_SHARE) == 1

    mesh = MeshView(PeerClient(read_peer(peer.http, {})))
    mesh.open("orders")
    eventually(lambda: mesh.instances, 30, what="the instances")
    remarks = {row["id"]: _instance_cells(row)[-1].plain for row in mesh.instances}
    assert remarks == {"new": NO_SHARE, "one": "", "spare": STANDBY, "two": ""}
    assert "gets no calls" in str(describe_instance(mesh.instances[0], 100))

    run(peer, "drain", "orders", "two")
    assert WARNING in run(peer, "drain", "orders", "one").err
    run(peer, "undrain", "orders", "one")
    assert WARNING in run(peer, "maintenance", "on", "--instance", "orders/one").err


def test_top_counts_them_on_every_page_of_services(peer, monkeypatch):
    monkeypatch.setattr("gossamer.cli.top._screen_data._PAGE", 1)
    peer.register("billing", "one")
    mesh = MeshView(PeerClient(read_peer(peer.http, {})))
    mesh.start_polling()
    try:
        eventually(lambda: mesh.no_calls, 30, what="the counts")
    finally:
        mesh.close()
    assert [_service_cells(row, mesh)[-1].plain for row in mesh.services] == ["", "2 get no calls"]


def test_a_drain_works_if_a_proxy_leads_to_an_older_peer(browser, peer):
    page = browser.new_page()
    page.route("**/v1/no-calls/**", lambda route: route.fulfill(status=404, json={"error": "no"}))
    page.goto(f"http://{peer.http}/#/instances/one?service=orders")
    page.get_by_role("button", name="Drain").click()
    page.get_by_role("button", name="Drain it").click()
    expect(page.locator(".toast")).to_contain_text("Drain one: done", timeout=10_000)
    page.close()


def test_the_commands_stay_in_their_namespace(peer):
    """The default namespace has the same ids, with other reasons."""
    for port, (instance, weight) in enumerate([("spare", 1), ("new", 0)], 9001):
        path = f"/v1/services/orders/instances/{instance}?namespace=staging"
        assert peer.ask("PUT", path, {"port": port, "weight": weight})[0] == 201
    name = "orders", "--namespace", "staging"
    for arguments in name, ("staging/orders", "--namespace", "other"):
        lines = run(peer, "lookup", *arguments).out.splitlines()
        assert [line.split()[0] for line in lines if STANDBY in line] == ["new"]
    assert "staging/orders will go to new" in run(peer, "drain", *name, "spare").err

    run(peer, "undrain", *name, "spare")
    mesh = MeshView(PeerClient(read_peer(peer.http, {})).within("staging"))
    mesh.start_polling()
    try:
        eventually(lambda: mesh.no_calls, 30, what="the counts")
    finally:
        mesh.close()
    assert mesh.no_calls == {"staging/orders": 1}
