"""What the settings of a peer expose to other hosts and regions."""

from collections.abc import Iterator

from gossamer.peers.model import is_loopback, parse_address

from ._config import PeerConfig
from ._toml import EmptyList


def is_local(host: str) -> bool:
    """Return whether only this host can reach a listener at an address or name."""
    return host.lower() == "localhost" or is_loopback(host)


def exposed_apis(config: PeerConfig) -> list[tuple[str, str]]:
    """Return the setting and address of each writable API that other hosts can reach."""
    return [
        (front, address)
        for front in ("http", "consul", "nacos")
        for address in config.fronts.get(front, ())
        if not is_local(parse_address(address, front)[0])
    ]


def export_warnings(config: PeerConfig) -> Iterator[str]:
    """Yield a warning for each export that is valid but probably not what the user meant."""
    if config.bridge is not None and isinstance(config.export, EmptyList):
        yield (
            'export = [] exports all services: write export = ["off"] to export nothing, or'
            ' ["*"] to export everything'
        )
    for pattern in config.export:
        if " " in pattern:
            yield f"export {pattern!r} is one pattern with a space: separate patterns with commas"
