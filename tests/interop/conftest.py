"""Fixtures for tests with third-party programs; `make interop` runs them."""

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from real.browser import browser, demo, page
from real.ports import free_port
from real.processes import Peers
from vendors.eureka_programs import Programs, Spring

__all__ = ["browser", "demo", "page"]


def pytest_itemcollected(item: pytest.Item) -> None:
    """All tests of this folder start other programs."""
    item.add_marker("processes")


@pytest.fixture
def peers(tmp_path: Path) -> Iterator[Peers]:
    """Yield a starter of peers, which end with the test."""
    with ExitStack() as stack:
        yield Peers(tmp_path, stack)


@pytest.fixture
def programs(tmp_path: Path) -> Iterator[Programs]:
    """Yield a starter of third-party programs, which end with the test."""
    with ExitStack() as stack:
        yield Programs(tmp_path, stack)


@pytest.fixture(scope="session")
def eureka(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Spring]:
    """Yield one real Eureka server for all tests, because its start takes half a minute."""
    with ExitStack() as stack:
        programs = Programs(tmp_path_factory.mktemp("eureka"), stack)
        server = programs.server(free_port())
        server.await_ready("/eureka/apps")
        yield server
