"""`gossamer render` at a real peer that may be cut off."""

import signal
import subprocess
from contextlib import ExitStack

import pytest
from real.command_line import gossamer
from real.processes import GOSSAMER, Peers, eventually

pytestmark = [pytest.mark.processes, pytest.mark.extras]

TEMPLATE = """{% for name in NAMES %}{% for instance in lookup(name) %}{{ name }} {% endfor %}
{% endfor %}."""


def test_render_follows_drains_and_removals_and_logs_what_it_keeps(tmp_path):
    names = ["drained", "removed", "expired"]
    template = tmp_path / "pools.j2"
    template.write_text(TEMPLATE.replace("NAMES", str(names)))
    output = tmp_path / "pools"
    log = tmp_path / "log"

    def rendered():
        return output.read_text().split()[:-1] if output.exists() else None

    with ExitStack() as stack:
        peer, other = Peers(tmp_path, stack).mesh(2)
        for port, name in enumerate(names, 80):
            peer.ask("PUT", f"/v1/services/{name}/instances/1", {"port": port})
        command = [*GOSSAMER, "render", template, output, "--http", peer.http]
        render = stack.enter_context(
            subprocess.Popen(command, stderr=stack.enter_context(log.open("w")))
        )
        stack.callback(render.kill)
        other.signal(signal.SIGSTOP)
        eventually(lambda: rendered() == names and peer.members("dead"), 60)

        peer.ask("PUT", "/v1/services/drained/instances/1/status", {"status": "OUT_OF_SERVICE"})
        peer.ask("DELETE", "/v1/services/removed/instances/1")
        peer.ask("PUT", "/v1/services/expired/instances/1", {"port": 82, "ttl": 1})
        eventually(lambda: "The pool of expired is kept" in log.read_text(), 30)
        eventually(lambda: rendered() == ["expired"], 30)
        assert peer.info()["degraded"]

        template.write_text(TEMPLATE.replace("NAMES", str(names[:2])))
        once = gossamer("render", str(template), "-", "--once", http=peer.http)
        assert (once.code, once.out.split()) == (0, ["."])
