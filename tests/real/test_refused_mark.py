"""The last release reads the mark of a killed program as `failing`: in gossip, JSON and on disk."""

import os
import signal
import subprocess
import sys

import pytest
from real.processes import eventually, peers_in
from releases.versions import earlier_version

pytestmark = pytest.mark.processes

LIMIT = 60
PATH = "/v1/services/carts/instances/one"
CLIENT = """
import sys
from gossamer.client import attach
with attach(sys.argv[1], first_wait=60) as peer:
    print(peer.lookup("carts")[0].failing, peer.choose("carts").id)
"""


def test_the_last_release_reads_the_mark(tmp_path):
    def shown(peer):
        status, instance = peer.ask("GET", PATH)
        return status == 200 and (instance["tags"], instance["ports"], instance.get("failing"))

    earlier = earlier_version(tmp_path / "earlier")
    disk = "--data-dir", str(tmp_path / "disk")
    fields = ["v1"], {"admin": 81}  # the named port is in the tail of the record, as the mark is
    with peers_in(tmp_path) as peers:
        today = peers.start("today", *disk)
        other = peers.start("other", "--join", today.gossip, program=earlier)
        today.register("carts", "one", port=80, ttl=600, tags=fields[0], ports=fields[1])
        mark = {"requests": "refused", "expires": 600}
        assert today.ask("PUT", f"{PATH}/failing", mark)[1]["failing_requests"] == "refused"
        eventually(lambda: shown(other) == (*fields, True), LIMIT)

        source = {**os.environ, "PYTHONPATH": str(tmp_path / "earlier/src")}
        command = [sys.executable, "-P", "-c", CLIENT, today.http]
        assert subprocess.check_output(command, env=source, timeout=LIMIT) == b"True one\n"

        # A durable write saves the marked record too.
        assert today.ask("PUT", "/v1/kv/saved?durable=true", {})[0] == 201
        today.signal(signal.SIGKILL)
        today.wait()
        other.kill()
        rolled_back = peers.start("today", *disk, program=earlier)
        # Any mark from a disk is out of date.
        eventually(lambda: shown(rolled_back) == (*fields, None), LIMIT)
