"""The rule of generated tests fails what it must."""

import logging
from contextlib import suppress

import pytest
from campaigns.containment import NotContained, strictly
from tests.chaos.internal_errors import find_internal_errors
from virtual.planted import PlantedError, collecting

from gossamer.gossip import Quarantine

_SET_ASIDE = Quarantine.set_aside


def test_a_record_that_is_set_aside_fails():
    quarantine, _ = collecting()
    with pytest.raises(NotContained, match="registry has set aside i/x of a"), strictly():
        quarantine.set_aside(PlantedError(), "registry", "a", "i/x")


def test_an_error_that_is_only_logged_fails():
    with pytest.raises(NotContained, match="a request failed"), strictly():
        logging.getLogger("gossamer.http").error("a request failed", exc_info=PlantedError())


def test_a_loop_that_catches_errors_is_interrupted():
    def spin():
        while True:
            with suppress(Exception):
                sum(range(1000))

    with pytest.raises(NotContained, match=r"(?s)still running .* in spin"), strictly(0.02):
        spin()


@pytest.mark.parametrize("seed", [0])
def test_a_test_with_a_seed_runs_under_the_rule(seed):
    assert Quarantine.set_aside is not _SET_ASIDE


def test_a_bug_in_the_log_of_a_real_peer_fails(tmp_path):
    (tmp_path / "a.1.log").write_text("INFO serving\n")
    (tmp_path / "b.1.log").write_text("INFO serving\nERROR a bug in gossamer: registry fails\n")
    assert [breach.subject for breach in find_internal_errors(tmp_path)] == ["b.1"]
