"""The number of file descriptors that a process may open."""

import resource

import pytest
from real.descriptors import descriptor_limit

from gossamer.peers import ConfigError, take_descriptors


def test_a_process_takes_as_many_descriptors_as_it_may() -> None:
    """The usual limit of 1,024 can be raised, and the peer does so."""
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    with descriptor_limit(128):
        take_descriptors()
        assert resource.getrlimit(resource.RLIMIT_NOFILE) == (most, most)


def test_too_few_descriptors_are_refused_with_the_remedy(monkeypatch: pytest.MonkeyPatch) -> None:
    """A peer that could not accept connections raises an error at the start."""
    # A process cannot raise its hard limit again, so this test does not lower it.
    monkeypatch.setattr(resource, "setrlimit", lambda *_: None)
    monkeypatch.setattr(resource, "getrlimit", lambda _: (20, 20))
    take_descriptors()
    monkeypatch.setattr(resource, "getrlimit", lambda _: (19, 19))
    with pytest.raises(ConfigError, match=r"needs 20 file descriptors.* may have 19: .*ulimit -n"):
        take_descriptors()
