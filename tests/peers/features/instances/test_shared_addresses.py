"""Two services at one address and port get a note, and both stay listed."""

import logging

import pytest
import trio
from real.command_line import gossamer
from virtual.canned_peer import canned_peer
from virtual.http_wire import open_peer_lab
from virtual.whole_peers import ids, open_town

from gossamer.cli.common.failures import UserError


def notes(caplog):
    records = (record for record in caplog.records if hasattr(record, "event"))
    return [record.getMessage() for record in records if record.event == "SharedAddress"]


@pytest.mark.long
@pytest.mark.parametrize(("owner", "bystanders"), [(0, 0), (1, 0), (1, 150)])
async def test_the_peer_that_accepts_the_second_service_logs_it_once(
    owner, bystanders, caplog, autojump_clock
):
    caplog.set_level(logging.INFO, "gossamer")
    async with open_town() as town:
        peers = await town.start_many(2)
        peer = peers[0]
        peers[owner].register("cart", namespace="shop", id="old", address="192.0.2.1", port=80)
        await trio.sleep(3)
        peer.register("cart", namespace="shop", id="same-service", address="192.0.2.1", port=80)
        peer.register("mail", id="other-port", address="192.0.2.1", port=8080)
        peer.register("billing", id="new", address="192.0.2.10", port=80)
        await trio.sleep(3)
        peer.deregister("shop/cart", "same-service")
        assert notes(caplog) == []

        for number in range(bystanders):
            peer.register("api", address=f"198.51.100.{number}", port=80)
        for weight in (1, 2):
            peer.register("billing", id="new", address="192.0.2.1", port=80, weight=weight)
            await trio.sleep(3)
        [note] = notes(caplog)
        assert "new of billing has registered at 192.0.2.1:80, where instance old of shop/" in note

        async with open_peer_lab(peer) as lab:
            page = await lab.connect().get("/v1/instances?address=192.0.2.1:80&namespace=*")
            assert sorted(row["id"] for row in page.json["instances"]) == ["new", "old"]
            assert page.json["total"] == 3 + bystanders
            assert (await lab.connect().get("/v1/instances?address=a:b")).json["found"] == 0
        assert ids(peer, "shop/cart") == ["old"]


def test_register_names_the_other_service_if_the_peer_tells(monkeypatch):
    mail = {"service": "mail", "id": "m", "address": "2001:db8::1", "port": 9000}
    listed = {"instances": [mail, {**mail, "service": "search", "id": "s"}]}
    responses = {"/v1/services/mail/instances": mail, "/v1/instances": listed}
    canned_peer(monkeypatch, responses)
    monkeypatch.setattr("gossamer.cli.commands.register._warn_if_misplaced", lambda *_: None)
    result = gossamer("register", "mail", "--port", "9000")
    assert result.err == (
        "search is listed at [2001:db8::1]:9000 too. If it is gone: gossamer deregister search s\n"
    )
    responses["/v1/instances"] = UserError("There is no parameter 'address' here")
    result = gossamer("register", "mail", "--port", "9000")
    assert (result.code, result.out, result.err) == (0, "m\n", "")
