"""Observers of single events: the log, and the file with the epoch and the mesh's ids."""

import json
import logging
from pathlib import Path

import pytest
from virtual.cores import gossip

from gossamer.gossip import EpochRaised, Joined, NameTaken
from gossamer.peers.runtime.peer import event_log
from gossamer.peers.runtime.storage import DataDirectory
from gossamer.peers.state.disk import epoch_file, mesh_file


@pytest.fixture(autouse=True)
def log(caplog: pytest.LogCaptureFixture) -> pytest.LogCaptureFixture:
    caplog.set_level(logging.INFO, logger="gossamer")
    return caplog


def test_events_are_logged_in_order(log: pytest.LogCaptureFixture) -> None:
    """Each event is logged as a sentence, with the peer's name."""
    event_log(gossip("a")).handle_all([Joined(5), EpochRaised(7)], 0.0)
    assert [record.getMessage() for record in log.records] == [
        "joined the mesh (5 members)",
        "this peer took epoch 7: the mesh knew a later run of this peer",
    ]
    assert {record.__dict__["peer"] for record in log.records} == {"a"}


def test_a_peer_without_its_name_says_what_nobody_else_sees(log: pytest.LogCaptureFixture) -> None:
    """The log lists the instances and keys that other peers do not see.

    If there are very many, it names the first ones and counts the rest.
    """
    core = gossip("a")
    taken = [NameTaken(("10.0.0.3", 7940))]
    event_log(core).handle_all(taken, 0.0)
    assert len(log.records) == 1
    core.publish("i\npay\npay-7", b"", 0.0)
    core.publish(f"v\n{'0' * 32}\nlocks/till", b"", 0.0)
    core.publish("m", b"", 0.0)
    event_log(core).handle_all(taken, 0.0)
    assert "is taken: instance pay-7 of pay, key locks/till; " in log.records[-1].getMessage()
    for number in range(30):
        core.publish(f"i\norders\n{number}", b"", 0.0)
    event_log(core).handle_all(taken, 0.0)
    assert "instance 17 of orders and 12 more; " in log.records[-1].getMessage()


def test_a_raised_epoch_is_kept_on_disk(tmp_path: Path) -> None:
    """The next start uses a higher epoch, whatever the clock says."""
    storage = DataDirectory.open(tmp_path, "a")
    epoch_file(storage, pytest.fail).handle_all([Joined(), EpochRaised(7), EpochRaised(9)], 0.0)
    storage.close()
    assert DataDirectory.open(tmp_path, "a").epoch == 9


def test_the_ids_of_the_mesh_are_kept_on_disk(tmp_path: Path) -> None:
    """The mesh's ids are stored beside the epoch, whichever is written first.

    Invalid ids are ignored.
    """
    storage = DataDirectory.open(tmp_path, "a")
    core = gossip("a")
    core.inside.mesh_ids.share((3, 2**64 - 1))
    epoch_file(storage, pytest.fail).handle_all([EpochRaised(7)], 0.0)
    mesh_file(core, storage, tuple, pytest.fail).handle_all([Joined()], 0.0)
    epoch_file(storage, pytest.fail).handle_all([EpochRaised(8)], 0.0)
    storage.close()
    kept = DataDirectory.open(tmp_path, "a")
    assert (kept.epoch, kept.mesh) == (8, (3, 2**64 - 1))
    kept.close()
    bad_ones: list[object] = ["3", [3], ["-00000000000000f"], {}, None]
    for bad in bad_ones:
        (tmp_path / "peer.json").write_text(json.dumps({"name": "a", "epoch": 9, "mesh": bad}))
        kept = DataDirectory.open(tmp_path, "a")
        assert (kept.epoch, kept.mesh) == (9, ())
        kept.close()


def test_an_epoch_that_cannot_be_kept_is_reported_and_the_peer_goes_on(tmp_path: Path) -> None:
    """A full disk must not end a peer."""
    storage = DataDirectory.open(tmp_path / "gone", "a")
    for path in (tmp_path / "gone").iterdir():
        path.unlink()
    (tmp_path / "gone").rmdir()
    errors = []
    epoch_file(storage, errors.append).handle_all([EpochRaised(7)], 0.0)
    [error] = errors
    assert str(tmp_path) in error
    storage.close()
