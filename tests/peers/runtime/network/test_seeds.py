"""Addresses of seeds: from names, SRV records and files, which can all change."""

import logging
import os
import random
import socket
from pathlib import Path

import pytest
import trio

from gossamer.gossip import Absence, Address, Resolved
from gossamer.peers.runtime.network import SeedAddresses
from gossamer.peers.runtime.network._seeds import FILES
from gossamer.peers.runtime.settings import parse_seed
from gossamer.simulations import MemoryNetwork


@pytest.fixture
def network() -> MemoryNetwork:
    return MemoryNetwork(random.Random(1))


def seeds(network: MemoryNetwork, bound: str = "0.0.0.0") -> SeedAddresses:
    return SeedAddresses(network.host("10.0.0.1"), bound)


async def look_up(found: SeedAddresses, text: str) -> Resolved:
    """Return the present addresses of a seed."""
    [resolved] = (await found.look_up([parse_seed(text)])).values()
    return resolved


async def test_an_srv_record_has_hosts_and_ports(network: MemoryNetwork) -> None:
    """If one host in the record does not resolve, the others still count."""
    found = seeds(network)
    assert (await look_up(found, "srv:mesh")).absence is Absence.NOBODY
    network.service("mesh", ("one", 1), ("gone", 2), ("10.0.0.3", 3))
    network.name("one", "10.0.0.4", "10.0.0.5")
    expected = [("10.0.0.4", 1), ("10.0.0.5", 1), ("10.0.0.3", 3)]
    assert [*(await look_up(found, "srv:mesh")).addresses] == expected


async def test_what_could_not_be_looked_up_is_told_apart_from_nothing(
    network: MemoryNetwork, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If the name server fails, other peers may still exist.

    An address of the other IP family means that there is one.
    """
    host = network.host("10.0.0.1")

    async def fail(name: str, port: int) -> list[Address]:
        raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")

    found = seeds(network)
    nothing = await look_up(found, "web:1")
    assert nothing == Resolved((), "does not resolve", Absence.NOBODY)
    network.name("web", "fd00::1")
    elsewhere = await look_up(found, "web:1")
    assert (elsewhere.absence, "IPv6" in elsewhere.why) == (Absence.ELSEWHERE, True)
    monkeypatch.setattr(host, "resolve", fail)
    unknown = await look_up(found, "web:1")
    assert (unknown.absence, "no name server" in unknown.why) == (Absence.UNKNOWN, True)


async def test_a_peer_among_others_keeps_what_a_name_stood_for(network: MemoryNetwork) -> None:
    """Only a peer that is alone drops the addresses of a missing name.

    A failing name server changes nothing.
    """
    found = seeds(network)
    seed = parse_seed("web:1")
    found.keep({seed: Resolved([("10.0.0.7", 1)])})
    found.keep({seed: Resolved((), "does not resolve")}, alone=False)
    assert found.addresses == [("10.0.0.7", 1)]
    found.keep({seed: Resolved((), "no server", Absence.UNKNOWN)}, alone=True)
    assert found.addresses == [("10.0.0.7", 1)]
    found.keep({seed: Resolved((), "does not resolve")}, alone=True)
    assert (found.addresses, found.unresolved) == ([], ["web:1"])


async def test_a_bad_file_is_named_once_and_changes_nothing(
    network: MemoryNetwork, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """The peer goes on with the seeds that it last read from the file."""
    path = tmp_path / "seeds"
    found = seeds(network)
    missing = await look_up(found, f"file:{path}")
    assert (missing.addresses, "cannot be read" in missing.why) == ((), True)
    path.write_text("\n# two of them\n10.0.0.7:1  # the first\n\n10.0.0.8:2\n")
    good = await look_up(found, f"file:{path}")
    assert good.addresses == (("10.0.0.7", 1), ("10.0.0.8", 2))
    caplog.clear()
    with caplog.at_level(logging.WARNING, "gossamer"):
        for bad in ("10.0.0.9:", "10.0.0.9:", f"file:{path}", "a:1\n" * 20_000):
            path.write_text(f"10.0.0.9:1\n{bad}\n")
            assert await look_up(found, f"file:{path}") == good
    assert [str(path) in record.getMessage() for record in caplog.records] == [True] * 3
    path.unlink()
    assert await look_up(found, f"file:{path}") == good
    path.write_text("# nobody\n")
    assert (await look_up(found, f"file:{path}")).why == "names no seed"


@pytest.mark.skipif(not hasattr(os, "mkfifo"), reason="this system has no named pipes")
async def test_a_pipe_does_not_stop_the_peer(network: MemoryNetwork, tmp_path: Path) -> None:
    """Opening a pipe would block until another process writes."""
    os.mkfifo(tmp_path / "pipe")
    with trio.fail_after(5):
        found = await look_up(seeds(network), f"file:{tmp_path / 'pipe'}")
    assert "not a file" in found.why


async def test_the_line_that_is_no_seed_is_named_and_not_quoted(
    network: MemoryNetwork, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """The file may have secrets, and the log must not show them."""
    (tmp_path / "file").write_text("# users\nroot:secret\n")
    found = await look_up(seeds(network), f"file:{tmp_path / 'file'}")
    for said in (found.why, caplog.text):
        assert "line 2 is neither HOST:PORT nor srv:NAME" in said
        assert "secret" not in said


async def test_only_so_many_seed_files_are_remembered(
    network: MemoryNetwork, tmp_path: Path
) -> None:
    """Joins can name any number of files, so only the seeds of the latest ones are remembered."""
    found = seeds(network)
    files = [tmp_path / str(number) for number in range(FILES + 1)]
    for file in files:
        file.write_text("10.0.0.7:1\n")
        await look_up(found, f"file:{file}")
        file.unlink()

    assert (await look_up(found, f"file:{files[1]}")).addresses == (("10.0.0.7", 1),)
    assert (await look_up(found, f"file:{files[0]}")).addresses == ()


@pytest.mark.parametrize(("is_alone", "warnings"), [(True, 0), (False, 1)])
async def test_a_peer_that_others_have_joined_logs_its_unusable_seed_once(
    autojump_clock, caplog, is_alone, warnings
):
    seeds = SeedAddresses(None, "0.0.0.0")
    seeds.keep(await seeds.look_up([parse_seed("[2001:db8::1]:7940")]))
    with trio.move_on_after(100):
        await seeds.serve(lambda: is_alone, lambda: None)
    assert caplog.text.count("has only IPv6 addresses") == warnings
