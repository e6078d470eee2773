"""An instance registered with a host name, whose owner is later a peer of f97a7a7."""

from contextlib import ExitStack
from pathlib import Path

import pytest
from real.processes import GOSSAMER, RunningPeer, eventually
from releases.versions import earlier_version

pytestmark = [pytest.mark.processes, pytest.mark.long]

_SOON = 60.0


def test_an_owner_that_looks_nothing_up_has_no_address(tmp_path: Path) -> None:
    """An old owner copies the IP address that the previous owner found, which may be outdated."""
    program = earlier_version(tmp_path / "version")
    path = "/v1/services/db/instances/one"

    def ip_at(peer: RunningPeer) -> list[tuple[str, str | None]]:
        found = peer.ask("GET", "/v1/services/db")[1]["instances"]
        return [(each["owner"], each["ip"]) for each in found]

    with ExitStack() as stack:

        def start(name: str, *flags: str, program: list[str] = GOSSAMER) -> RunningPeer:
            addresses = ("--bind", "127.0.0.1:0", "--http", "127.0.0.1:0")
            peer = RunningPeer(tmp_path, name, *addresses, *flags, program=program)
            stack.callback(peer.kill)
            return peer

        first = start("first")
        other = start("other", "--join", first.gossip)
        earlier = start("earlier", "--join", first.gossip, program=program)
        assert first.ask("PUT", path, {"port": 1, "address": "localhost", "ttl": 60})[0] == 201
        eventually(lambda: ip_at(other) == [("first", "127.0.0.1")], _SOON)
        eventually(lambda: earlier.lookup("db") == {"one"}, _SOON)
        first.kill()
        eventually(lambda: earlier.members()["first"] != "alive", _SOON)
        assert earlier.ask("PUT", f"{path}/heartbeat")[0] == 204
        eventually(lambda: ip_at(other) == [("earlier", None)], _SOON)
