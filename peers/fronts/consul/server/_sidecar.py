"""The second service that `Connect.SidecarService` registers, with the defaults of Consul's agent.

A peer starts no proxy and signs no certificates: it only lists the service.
"""

from collections.abc import Iterable

from gossamer.peers.fronts.consul.codec import Fields, read_fields
from gossamer.peers.system.http import HttpError

from ._mapping import SentService, read_service

SUFFIX = "-sidecar-proxy"
_PORTS = range(21_000, 21_256)


def read_sidecar(document: object) -> Fields | None:
    """Return the fields that a registration has for its sidecar; None if it has no sidecar."""
    connect = read_fields(document, "a service").get("connect")
    found = None if connect is None else read_fields(connect, "Connect").get("sidecarservice")
    if found is None:
        return None
    return {name: each for name, each in read_fields(found, "SidecarService").items() if each}


def free_port(taken: Iterable[int]) -> int:
    """Return a port for a sidecar that has none."""
    found = min(set(_PORTS).difference(taken), default=None)
    if found is None:
        raise HttpError(400, "All ports for sidecars are taken: give it a Port", "port")
    return found


def make_sidecar(given: Fields, parent: SentService, peer: str) -> SentService:
    """Return the sidecar of a service; `given` has a port."""
    service = parent.fields
    proxy = {
        "DestinationServiceName": service.service,
        "DestinationServiceID": parent.id,
        "LocalServiceAddress": "127.0.0.1",
        "LocalServicePort": 0 if service.port == "none" else service.port,
    }
    fields = {
        "kind": "connect-proxy",
        "name": service.service + SUFFIX,
        "address": service.address,
        "tags": [*service.tags, *parent.kept.get("tags", ())],
        "meta": service.metadata,
        **given,
        "id": parent.id + SUFFIX,
        "proxy": proxy | (given["proxy"] if isinstance(given.get("proxy"), dict) else {}),
    }
    if "check" not in given and "checks" not in given:
        listens = {"TCP": f"127.0.0.1:{given['port']}", "Interval": "10s"}
        fields["checks"] = [
            {"Name": "Connect Sidecar Listening", **listens},
            {"Name": f"Connect Sidecar Aliasing {parent.id}", "AliasService": parent.id},
        ]
    sent = read_service(fields, service.namespace or "", peer)
    return sent._replace(kept={**sent.kept, "sidecar": True})
