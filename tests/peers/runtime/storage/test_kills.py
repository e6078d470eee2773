"""Real processes that are killed while they write."""

import random
import subprocess
import sys
from pathlib import Path

import pytest

from gossamer.peers.runtime.storage import open_file

_LIVES = 8

# Prints first all ids from earlier runs, then each new id when it is on disk.
_RUN = """
import sys, trio
from gossamer import PeerConfig, open_peer
from gossamer.peers.model import Registration

async def main(directory, life):
    config = PeerConfig(name="a", bind="127.0.0.1:0", http="off", data_dir=directory)
    async with open_peer(config) as peer:
        print(*(each.id for each in peer.lookup("s")), flush=True)
        for number in range(1_000_000):
            id = f"{life}-{number}"
            peer.register_or_replace(Registration(service="s", id=id, port=1, source="http"))
            await peer.secure(durable=True)
            print(id, flush=True)

trio.run(main, *sys.argv[1:])
"""


@pytest.mark.processes
@pytest.mark.long
def test_nothing_durable_is_lost_by_kills(tmp_path: Path) -> None:
    """Each process finds everything that earlier ones had confirmed, and can lock the directory."""
    rng = random.Random(1)
    durable = set[str]()
    for life in range(_LIVES):
        command = [sys.executable, "-c", _RUN, str(tmp_path), str(life)]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            assert process.stdout is not None
            found = set(process.stdout.readline().split())
            assert durable <= found
            for _ in range(rng.randrange(1, 40)):
                durable.add(process.stdout.readline().strip())
            process.kill()
            durable.update(line.strip() for line in process.stdout if line.endswith("\n"))
    file, kept = open_file(tmp_path)
    file.close()
    assert durable <= {key.rpartition("\n")[2] for key in kept.parts["a"].records}
