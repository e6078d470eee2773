"""The application in examples/mesh does what docs/guides/integrate/sidecar.md promises."""

import os
import re
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from real.processes import eventually, meanwhile
from vendors.eureka_programs import ROOT
from vendors.xds_programs import ENVOY

LIMIT = 60.0
EAST, WEST = 8001, 8002


def call(port: int) -> str:
    """Return the answer of `web`, or an error."""
    connection = HTTPConnection("127.0.0.1", port, timeout=10)
    try:
        connection.request("GET", "/")
        return connection.getresponse().read().decode().strip()
    except (OSError, HTTPException) as error:
        return f"failed: {error}"
    finally:
        connection.close()


def passes(*zones: str) -> str:
    """Return the answer of a call that passes through these zones."""
    return " -> ".join(map("{} ({})".format, ("web", "orders", "prices"), zones))


def test_calls_stay_in_their_zone_unless_it_fails(tmp_path: Path) -> None:
    """No call fails while a service is killed and starts again."""
    folders = [str(Path(sys.executable).parent), str(ENVOY.parent), os.environ["PATH"]]
    output = tmp_path / "output.txt"
    with output.open("wb") as file:
        application = subprocess.Popen(
            [sys.executable, str(ROOT / "examples" / "mesh" / "run.py")],
            stdout=file,
            env={**os.environ, "PATH": os.pathsep.join(folders)},
        )
    at_home, spilled = passes("east", "east", "east"), passes("east", "west", "west")

    def works() -> bool:
        # Several calls at a time: some are always under way.
        with ThreadPoolExecutor(4) as pool:
            return set(pool.map(call, [EAST] * 40)) <= {at_home, spilled}

    try:
        eventually(lambda: call(EAST) == at_home, LIMIT)
        eventually(lambda: call(WEST) == passes("west", "west", "west"), LIMIT)
        assert {call(EAST) for _ in range(50)} == {at_home}
        found = re.search(r"orders \(east\) is process (\d+)", output.read_text())
        assert found is not None
        with meanwhile({"calls succeed": works}):
            os.kill(int(found[1]), signal.SIGKILL)
            eventually(lambda: call(EAST) == spilled, LIMIT)
            eventually(lambda: call(EAST) == at_home, LIMIT)
    finally:
        application.send_signal(signal.SIGINT)  # Ctrl-C
        application.wait(LIMIT)
    assert call(EAST).startswith("failed")
