"""Small Eureka clients in Python and JavaScript, with peers in place of a Eureka server."""

import pytest
from real.needed import only_all
from real.processes import Peers, RunningPeer, eventually
from vendors.eureka_programs import Client, Programs

LIMIT = 60.0


def url(peer: RunningPeer) -> str:
    """Return the URL of a peer's Eureka API."""
    return f"http://{peer.http}/eureka"


def sees(client: Client, other: Client, status: str | None) -> None:
    """Wait until `client` lists `other` with this status; None means that it is not listed."""
    eventually(
        lambda: client.known(other.name).get(other.id) == status,
        LIMIT,
        what=f"{client.name} sees {other.name} as {status}",
    )


@pytest.mark.parametrize("language", ["python", pytest.param("javascript", marks=only_all)])
def test_a_client_lives_its_whole_life_with_peers(
    language: str, peers: Peers, programs: Programs
) -> None:
    """A client sees changes made at another peer, outlives its own peer, and deregisters."""
    first, second = peers.mesh(2)
    observer = programs.client(language, "observer", [url(first), url(second)])
    steady = programs.client("python", "steady", [url(second)])
    sees(observer, observer, "UP")
    sees(observer, steady, "UP")

    steady.override("OUT_OF_SERVICE")
    sees(observer, steady, "OUT_OF_SERVICE")
    steady.override("")
    sees(observer, steady, "UP")

    crashing = programs.client("javascript", "crashing", [url(second)])
    sees(observer, crashing, "UP")
    crashing.kill()
    sees(observer, crashing, None)

    first.kill()
    before = observer.output.stat().st_size
    late = programs.client("python", "late", [url(second)])
    sees(observer, late, "UP")
    sees(steady, observer, "UP")
    missed = observer.output.read_text()[before:]
    assert all(steady.id in line for line in missed.splitlines() if line[:1] == "{")

    assert observer.stop() == 0
    sees(steady, observer, None)
