"""Two processes with the same name, of which the second registers an instance immediately."""

from contextlib import ExitStack
from pathlib import Path

import pytest
from real.processes import GOSSAMER, RunningPeer, eventually, everywhere
from releases.versions import earlier_version

pytestmark = [pytest.mark.processes, pytest.mark.long]

_SOON = 60.0
_SERVICE = '[[service]]\nname = "pay"\nid = "of-the-file"\nport = 81\n'


@pytest.mark.parametrize("others", ["today", "earlier"])
def test_a_second_process_of_a_name_changes_nothing(others: str, tmp_path: Path) -> None:
    """The second process exits with 2, and every peer keeps showing the first one's instances."""
    program = earlier_version(tmp_path / "version") if others == "earlier" else GOSSAMER
    (tmp_path / "services").mkdir()
    (tmp_path / "services" / "pay.toml").write_text(_SERVICE)

    with ExitStack() as stack:

        def start(name: str, *flags: str, program: list[str] = GOSSAMER) -> RunningPeer:
            addresses = ("--bind", "127.0.0.1:0", "--http", "127.0.0.1:0")
            peer = RunningPeer(tmp_path, name, *addresses, *flags, program=program)
            stack.callback(peer.kill)
            return peer

        def register(peer: RunningPeer, instance: str) -> None:
            path = f"/v1/services/pay/instances/{instance}"
            assert peer.ask("PUT", path, {"port": 80})[0] == 201

        seed = start("seed", program=program)
        third = start("third", "--join", seed.gossip, program=program)
        first = start("vm", "--join", seed.gossip)
        known = [seed, third, first]
        eventually(lambda: first.ask("GET", "/v1/info")[1]["joined"], _SOON)
        register(first, "of-the-first")
        everywhere(known, lambda peer: peer.lookup("pay") == {"of-the-first"}, _SOON)

        services = ("--services-dir", str(tmp_path / "services"))
        second = start("vm", "--join", seed.gossip, *services, program=program)
        assert second.wait() == 2

        register(first, "of-the-first-too")
        shown = {"of-the-first", "of-the-first-too"}
        everywhere(known, lambda peer: peer.lookup("pay") == shown, _SOON)
