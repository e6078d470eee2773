"""Bridges as real processes on loopback."""

import json
import os
import signal
import sys

import pytest
from real.command_line import gossamer, spawn
from real.processes import eventually, peers_in
from real.two_regions import start_regions

pytestmark = pytest.mark.processes


def test_another_region_shows_an_instance_at_its_region_address_also_after_a_kill(tmp_path):
    def shown():
        result = gossamer("lookup", "orders", "--region", "us", "--json", http=eu.http)
        # Until the export has crossed the bridge, the service is unknown and stdout is empty.
        instances = json.loads(result.out).get("instances", ()) if result.out else ()
        return [(item["address"], item["port"], item["verified"]) for item in instances]

    with peers_in(tmp_path) as peers:
        eu, us = start_regions(peers, tmp_path)
        words = "register", "orders", "--port", "80", "--region-address", "127.0.0.9:8443"
        assert gossamer(*words, http=us.http).code == 0
        eventually(lambda: shown() == [("127.0.0.9", 8443, True)], 30)
        assert (eu.lookup("orders"), eu.members()) == (set(), {"eu": "alive"})
        us.signal(signal.SIGKILL)
        eventually(lambda: shown() == [("127.0.0.9", 8443, False)], 30)


def test_the_command_of_a_bridge_under_exec_is_no_bridge(tmp_path):
    key, file = tmp_path / "bridges.key", tmp_path / "peer.toml"
    assert gossamer("keygen", str(key)).code == 0
    file.write_text(f'region = "eu"\nbridge = "127.0.0.1:0"\nbridge_key_file = "{key}"\n')
    script = "from gossamer import PeerConfig; c = PeerConfig.from_env(); print(c.region, c.bridge)"
    words = "exec", "orders", "--port", "80", "--bind", "127.0.0.1:0", "--log-level", "info"
    variables = {**os.environ, "GOSSAMER_CONFIG": str(file), "GOSSAMER_EXPORT": "orders"}
    with spawn(*words, "--", sys.executable, "-c", script, env=variables) as process:
        out, err = process.communicate(timeout=60)
    assert (out, "bridge at 127.0.0.1:" in err) == ("eu None\n", True), err
