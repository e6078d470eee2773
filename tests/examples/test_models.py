"""The guide to model servers works as written, with the programs in examples/models."""

import shutil
from textwrap import indent

import pytest
from manual import DOCS, code_blocks, manual_page
from real.namespaces import needs_namespaces
from real.processes import eventually
from real.shells import shells_in

pytestmark = [*needs_namespaces(), pytest.mark.extras, pytest.mark.long]

LIMIT = 60
KINDS = "plain", "streamed"


def test_a_rolling_restart_loses_no_completion(tmp_path):
    page = manual_page("model-servers.md")
    start_peer, start_servers, restart = code_blocks(page, "")
    program, more_connections = code_blocks(page, "python")
    shutil.copytree(DOCS.parent / "examples/models", tmp_path, dirs_exist_ok=True)
    (tmp_path / "call.py").write_text(program + indent(more_connections, "    "))

    def wait_for_new(*texts):
        seen = len(caller.output())
        eventually(lambda: all(text in caller.output()[seen:] for text in texts), LIMIT, what=texts)

    with shells_in(tmp_path) as open_shell:
        servers, caller = open_shell(), open_shell()
        open_shell().type(start_peer)
        eventually(lambda: "alive" in servers.run("gossamer members"), LIMIT, pause=0.5)
        servers.run(start_servers)
        assert caller.run("python call.py") == "1 2 3 \n1 2 3 4 5 "

        caller.type("python load.py")
        wait_for_new("ok 127.0.0.1:8001", "ok 127.0.0.1:8002")
        log = ""
        for name, port in ("first", "8001"), ("second", "8002"):
            log += servers.run(restart.replace("first", name).replace("8001", port))
            wait_for_new(f"ok 127.0.0.1:{port}", *KINDS)
        assert "Waiting up to 600 s" in log
        assert "FAILED" not in caller.output()

        # load.py does report failures.
        servers.run("kill -9 $first $second")
        wait_for_new(*(f"{kind} FAILED" for kind in KINDS))
