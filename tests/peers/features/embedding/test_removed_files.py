"""A started peer has imported all that it needs, so a deployment may replace its files.

This file is also the program that the test runs, with a copy of the package that it removes.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import gossamer


@pytest.mark.processes
def test_an_embedded_peer_survives_the_removal_of_its_files(tmp_path):
    shutil.copytree(Path(gossamer.__file__).parent, tmp_path / "gossamer")
    done = subprocess.run(
        [sys.executable, "-P", __file__, tmp_path / "gossamer"],
        env=os.environ | {"PYTHONPATH": str(tmp_path)},
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert (done.returncode, done.stdout) == (0, "done\n"), done.stderr
    assert "Error" not in done.stderr


def use(first, second):
    """Call what programs call every day, with a change at one peer and its effect at the other."""
    second.join(["{}:{}".format(*first.address)], timeout=20)
    watch = second.watch("orders")
    first.register("orders", id="one", port=80, tags=["a"], ttl=60)
    assert second.wait_for("orders", timeout=20)
    assert next(watch) is not None
    assert second.choose("orders").id == second.lookup("orders", tag="a")[0].id == "one"
    first.heartbeat("orders", "one")
    first.set_status("orders", "one", "OUT_OF_SERVICE")
    first.kv.put("plain", "1")
    first.kv.put("decided", "1", cas=0)
    first.secure(replicas=1)
    assert second.kv.get("plain").text == "1"
    first.broadcast("news")
    with pytest.raises(gossamer.GossamerError):
        first.register("orders", port=-1)
    assert second.info().name in [member.name for member in first.members()]
    assert second.services()
    assert second.events()
    first.deregister("orders", "one")
    first.drain(grace=0)


if __name__ == "__main__":
    assert Path(gossamer.__file__).parent == Path(sys.argv[1])
    config = gossamer.PeerConfig(bind="127.0.0.1:0")
    with (
        gossamer.run_in_thread(config.merge(name="first")) as first,
        gossamer.run_in_thread(config.merge(name="second")) as second,
    ):
        shutil.rmtree(sys.argv[1])
        use(first, second)
    sys.stdout.write("done\n")
