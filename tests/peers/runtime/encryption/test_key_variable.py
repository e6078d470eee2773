"""The mesh's key in `GOSSAMER_MESH_KEY`."""

import json
import os
import subprocess
from base64 import b64encode

import pytest
import trio
from real.command_line import gossamer
from real.processes import GOSSAMER
from virtual.whole_peers import alive, until

from gossamer.gossip import Key, KeyRing
from gossamer.peers import (
    CommandCheck,
    ConfigError,
    Conflict,
    PeerConfig,
    open_peer,
    write_key_file,
)
from gossamer.peers.model import CheckTarget
from gossamer.peers.runtime.encryption import read_key_variable

# Fixed, since the ids of tests must be equal in each worker.
OLD, NEW = Key(1, bytes(range(32))), Key(2, bytes(range(32, 64)))
SECRET = b64encode(OLD.secret).decode()


def text(*keys):
    return ",".join(f"{key.id}:{b64encode(key.secret).decode()}" for key in keys)


def test_keygen_prints_a_value_for_the_variable(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert read_key_variable(gossamer("keygen", "--id", "7", "-").out).use == 7
    assert gossamer("keygen", "--plain", "-").code == 2
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("separator", [",", ", ", "\n", " "])
def test_the_first_key_encrypts(separator):
    ring = read_key_variable(f"{text(NEW)}{separator}{text(OLD)}{separator}")
    assert (ring.use, set(ring.keys), ring.plain) == (2, {OLD, NEW}, False)


@pytest.mark.parametrize(
    "value",
    [
        SECRET,
        f"{SECRET}:1",
        f"1:{SECRET[2:]}",
        f"0:{SECRET}",
        f"1:{SECRET},1:{SECRET}",
        ",",
        "a.key",
    ],
)
def test_a_wrong_value_is_refused_without_showing_it(value):
    with pytest.raises(ConfigError, match=r"GOSSAMER_MESH_KEY is invalid.*ID:KEY") as refused:
        read_key_variable(value)
    assert SECRET[2:20] not in str(refused.value)


@pytest.mark.sockets
async def test_it_works_beside_key_files_which_win(tmp_path, monkeypatch):
    write_key_file(file := tmp_path / "mesh.key", KeyRing((OLD,), 1))
    write_key_file(other := tmp_path / "next.key", KeyRing((NEW,), 2))
    monkeypatch.setenv("GOSSAMER_MESH_KEY", text(OLD, NEW))
    config = PeerConfig(bind="127.0.0.1:0")
    async with (
        open_peer(config) as first,
        open_peer(config.merge(key_file=file, join=[first.address])) as second,
    ):
        await until(lambda: alive(first) == alive(second) == 2, 30)
        assert first.info().security == "gossip is encrypted; the keys are from GOSSAMER_MESH_KEY"
        assert "the key file overrides GOSSAMER_MESH_KEY" in second.info().security
        assert [len(peer.keys.list()["keys"]) for peer in (first, second)] == [2, 1]
        second.keys.add(other)
        with pytest.raises(Conflict, match="GOSSAMER_MESH_KEY: change it"):
            first.keys.use(2, force=True)
        assert SECRET not in json.dumps([first._fronts.settings.effective(), repr(first.config)])


@pytest.mark.processes
def test_a_script_check_inherits_neither_the_key_nor_the_token(monkeypatch):
    for name in "GOSSAMER_MESH_KEY", "GOSSAMER_TOKEN", "GOSSAMER_HTTP":
        monkeypatch.setenv(name, "set")
    check = CommandCheck(["sh", "-c", "echo $GOSSAMER_MESH_KEY/$GOSSAMER_TOKEN/$GOSSAMER_HTTP"])
    assert trio.run(check.run, CheckTarget("127.0.0.1", 80)) == "//set"


@pytest.mark.processes
def test_the_peer_of_exec_has_the_key_and_its_program_does_not():
    # Handlers beyond loopback start only with a key.
    variables = {"GOSSAMER_MESH_KEY": text(OLD), "GOSSAMER_ON": "member=true"}
    command = [*GOSSAMER, "exec", "job", "--port=80", "--bind=0.0.0.0:0", "--grace=0", "--", "env"]
    done = subprocess.run(
        command, env=os.environ | variables, capture_output=True, text=True, timeout=60, check=False
    )
    assert (done.returncode, "PATH=" in done.stdout) == (0, True), done.stderr
    assert SECRET not in done.stdout
