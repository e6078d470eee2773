from collections.abc import Iterator

import pytest
from real.http_services import Register

from gossamer import ThreadedPeer


@pytest.fixture
def certificate(tmp_path, monkeypatch):
    """A certificate for `orders`, which httpx trusts by default."""
    from samples.certificates import certificate_for

    path = certificate_for("orders", tmp_path)
    monkeypatch.setenv("SSL_CERT_FILE", str(path))
    return path


@pytest.fixture
def register(peer: ThreadedPeer) -> Iterator[Register]:
    """Register services on loopback, and deregister them after the test."""
    yield Register(peer)
    for service in peer.services():
        for instance in peer.lookup(service.name, all=True):
            peer.deregister(service.name, instance.id)
