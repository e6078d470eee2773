"""The command `consul` and py-consul use the broadcasts and the coordinates of two peers."""

import json
import subprocess
from base64 import b64decode
from contextlib import ExitStack
from pathlib import Path

import pytest
from real.command_line import gossamer
from real.processes import Peers, eventually
from vendors.consul_programs import LIMIT, PROGRAMS, address, needs_consul
from vendors.eureka_programs import Program, ends

pytestmark = [needs_consul, pytest.mark.extras]


def test_events_go_both_ways_and_round_trips_agree(peers: Peers, tmp_path: Path) -> None:
    library = pytest.importorskip("consul")
    handled = tmp_path / "handled"
    handler = f"broadcast:deploy=cat >> {handled}"
    first = peers.start("a", "--consul", "127.0.0.1:0")
    second = peers.start("b", "--consul", "127.0.0.1:0", "--join", first.gossip, "--on", handler)
    one, two = (address(each, "consul") for each in (first, second))

    def consul(command: str, *words: str) -> str:
        line = [PROGRAMS / "consul", command, f"-http-addr={one}", *words]
        return subprocess.run(line, capture_output=True, text=True, check=False).stdout

    with ExitStack() as stack:
        line = [f"{PROGRAMS}/consul", "watch", f"-http-addr={two}", "-type=event", "-name=deploy"]
        watch = ends(stack, Program(tmp_path, "watch", [*line, "cat"]))

        def watched() -> bytes:
            lists = map(json.loads, watch.output.read_text().splitlines())
            return b"".join(b64decode(event["Payload"]) for each in lists for event in each)

        eventually(lambda: watch.output.read_text() and len(first.members("alive")) == 2, LIMIT)
        assert consul("event", "-name=deploy", "-node=^a$", "0").startswith("Event ID: ")
        assert consul("event", "-name=deploy", "1").startswith("Event ID: ")
        eventually(watched, LIMIT)
        assert gossamer("broadcast", "deploy", "2", http=first.http).code == 0
        host, port = one.split(":")
        client = library.Consul(host=host, port=int(port))
        stack.callback(client.http.session.close)
        client.event.fire("deploy", "3")
        eventually(lambda: watched() == b"123", LIMIT)
        eventually(lambda: handled.exists() and handled.read_text() == "123", LIMIT)
        assert [each["Payload"] for each in client.event.list()[1]] == [b"0", b"1", b"2", b"3"]

    def agree() -> bool:  # a probe may move the coordinates between the two commands
        ours = gossamer("rtt", "a", "b", http=first.http).out.rpartition(" ")[2].rstrip("ms\n")
        return f"rtt: {ours} ms " in consul("rtt", "a", "b")

    eventually(agree, LIMIT, pause=0.1)
    assert "WAN coordinates" in consul("rtt", "-wan", "a.dc1", "b.dc1")
