"""Names in two Unicode forms, in a mesh with an old peer that treats them as different names."""

from contextlib import ExitStack
from pathlib import Path
from unicodedata import normalize
from urllib.parse import quote

import pytest
from real.processes import GOSSAMER, RunningPeer, eventually
from releases.versions import earlier_version

pytestmark = [pytest.mark.processes, pytest.mark.long]

_SOON = 60.0


def test_a_peer_of_f97a7a7_finds_what_is_decided_under_the_other_spelling(tmp_path: Path) -> None:
    """A status, a deregistration and a deletion under the new form all reach the old peer."""
    program = earlier_version(tmp_path / "version")
    composed, apart = (quote(normalize(form, "café")) for form in ("NFC", "NFD"))
    with ExitStack() as stack:

        def start(name: str, *flags: str, program: list[str] = GOSSAMER) -> RunningPeer:
            addresses = ("--bind", "127.0.0.1:0", "--http", "127.0.0.1:0")
            peer = RunningPeer(tmp_path, name, *addresses, *flags, program=program)
            stack.callback(peer.kill)
            return peer

        old = start("old", program=program)
        new = start("new", "--join", old.gossip)
        theirs, ours = (f"/v1/services/{name}/instances/one" for name in (apart, composed))
        assert old.ask("PUT", theirs, {"port": 80})[0] == 201
        assert old.ask("PUT", f"/v1/kv/{apart}", {"a": 1})[0] == 200
        eventually(lambda: new.ask("GET", ours)[0] == 200, _SOON)
        eventually(lambda: new.ask("GET", f"/v1/kv/{composed}")[0] == 200, _SOON)

        assert new.ask("PUT", f"{ours}/status", {"status": "OUT_OF_SERVICE"})[0] == 200
        eventually(lambda: old.ask("GET", theirs)[1]["status"] == "OUT_OF_SERVICE", _SOON)
        assert new.ask("DELETE", ours)[0] == 200
        assert new.ask("DELETE", f"/v1/kv/{composed}")[0] in (200, 204)
        eventually(lambda: old.ask("GET", theirs)[0] == 404, _SOON)
        eventually(lambda: old.ask("GET", f"/v1/kv/{apart}")[0] == 404, _SOON)
