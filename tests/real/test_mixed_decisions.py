"""A canary and the maintenance of one instance, in a mesh with a peer of the last release."""

import subprocess

import pytest
from real.command_line import gossamer
from real.processes import eventually, peers_in
from releases.versions import earlier_version

from gossamer.client import Client

pytestmark = [pytest.mark.processes, pytest.mark.long]

LIMIT = 60


def test_commands_name_the_earlier_peer_and_work_at_both(tmp_path):
    earlier = earlier_version(tmp_path / "version")
    with peers_in(tmp_path) as peers:
        new = peers.start("new")
        old = peers.start("old", "--join", new.gossip, program=earlier)

        def run_earlier(*arguments):
            command = [*earlier, *arguments, "--http", new.http]
            return subprocess.run(command, capture_output=True, text=True, check=True).stdout

        def is_up(peer, instance):
            status, found = peer.ask("GET", f"/v1/services/orders/instances/{instance}")
            return status == 200 and found["status"] == "UP"

        new.register("orders", "o1", port=81)
        old.register("orders", "o2", port=82, tags=["v2"])
        eventually(lambda: is_up(new, "o2") and is_up(old, "o1"), LIMIT)

        ruled = gossamer("canary", "orders", "v2", "100%", http=new.http)
        assert "at members of 0.21.0: old." in ruled.err
        assert gossamer("lookup", "orders", "--one", http=new.http).out.endswith(":82\n")
        assert gossamer("lookup", "orders", "--one", http=old.http).code == 0
        assert run_earlier("lookup", "orders", "--one")
        for peer, ids in (new, {"o2"}), (old, {"o1", "o2"}):
            with Client(peer.http) as client:
                assert {client.choose("orders").id for _ in range(30)} == ids

        assert "--instance orders/o1" in gossamer("drain", "orders", "o1", http=new.http).err
        drained = gossamer("maintenance", "on", "--instance", "orders/o1", http=new.http)
        assert drained.out.startswith("Drained instance orders/o1: 1 instance out of service.")
        assert "still show it as UP: old." in drained.err
        undrained = gossamer("undrain", "orders", "o1", http=new.http)
        assert "gossamer maintenance off --instance orders/o1" in undrained.err
        eventually(lambda: is_up(old, "o1") and not is_up(new, "o1"), LIMIT)
        assert "orders/o1" in run_earlier("maintenance", "list")
        assert gossamer("maintenance", "off", "--instance", "orders/o1", http=new.http).code == 0

        path = "/v1/services/orders/instances/o2"
        assert new.ask("PUT", path, new.ask("GET", path)[1] | {"weight": 5})[0] == 200
        eventually(lambda: old.ask("GET", path)[1]["weight"] == 5, LIMIT)
        for selector in ("--member", "old"), ("--instance", "orders/o2"):
            listed = gossamer("instances", *selector, http=new.http).out
            assert ("o1" in listed, "o2" in listed) == (False, True)
        assert old.ask("PUT", path, new.ask("GET", path)[1] | {"weight": 6})[0] == 200
