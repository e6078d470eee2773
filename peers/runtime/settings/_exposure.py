"""What the settings of a peer expose to other hosts and regions.

Settings that are meant for other hosts need a secret, or `trust_network`: a key for gossip, and
tokens or client certificates for an API. The checks look at neither DNS nor interfaces, so a peer
that has started once starts again.
"""

from collections.abc import Iterator, Sequence
from typing import Literal

from gossamer.gossip import compose, the_command, the_setting
from gossamer.peers.model import (
    ConfigError,
    is_loopback,
    is_wildcard,
    parse_address,
    parse_advertise,
)

from ._checks import read_trust
from ._config import PeerConfig
from ._toml import EmptyList
from ._validation import Seed, SeedKind
from ._variables import name_variables, read_variable

GIVE_KEY = compose(
    "give it the mesh's key, with ", the_setting("key_file"), " or in GOSSAMER_MESH_KEY"
)
# A new key at one peer would take that peer out of a mesh that runs without one.
KEY_REMEDIES = compose(
    "give all peers the same key with ",
    the_setting("key_file"),
    " or in GOSSAMER_MESH_KEY (for a new mesh, '",
    the_command("keygen"),
    "' makes one); if the mesh already runs without a key, set GOSSAMER_TRUST_NETWORK=gossip"
    " instead",
)
_WRITABLE = ("http", "consul", "nacos")


def is_local(host: str) -> bool:
    """Return whether only this host can reach a listener at an address or name."""
    return host.lower() == "localhost" or is_loopback(host)


def exposed_apis(config: PeerConfig, fronts: Sequence[str] = _WRITABLE) -> list[tuple[str, str]]:
    """Return the setting and address of each of these APIs that other hosts can reach."""
    return [
        (front, address)
        for front in fronts
        for address in config.fronts.get(front, ())
        if not is_local(parse_address(address, front)[0])
    ]


def key_variable() -> str | None:
    """Return the text of `GOSSAMER_MESH_KEY`; it is no setting, so that nothing shows it."""
    return read_variable("mesh_key")


def has_key(config: PeerConfig) -> bool:
    """Return whether a peer gets a key, from a file or from the variable."""
    return config.key_file is not None or key_variable() is not None


def trust_in_variable() -> tuple[str, ...]:
    """Return the words of `GOSSAMER_TRUST_NETWORK`; raises `ConfigError`."""
    text = read_variable("trust_network") or ()
    try:
        return read_trust(text)
    except ConfigError as error:
        raise name_variables(error, {"trust_network": text}) from None


def trusts_network(config: PeerConfig, part: Literal["gossip", "api"]) -> bool:
    """Return whether other hosts may use gossip without a key, or the APIs without a token."""
    return part in (config.trust_network or trust_in_variable())


def stays_on_host(config: PeerConfig) -> bool:
    """Return whether a peer gossips only with its own host."""
    return not (trusts_network(config, "gossip") or has_key(config))


def check_gossip_exposure(config: PeerConfig) -> None:
    """Raise `ConfigError` if a peer that stays on its host has settings for other hosts."""
    if not stays_on_host(config):
        return
    for seed in config.seeds:
        check_seed_exposure(config, seed)
    host, _ = config.listens_at
    if not (is_local(host) or is_wildcard(host)):
        raise _needs_key("bind", config.bind)
    if config.advertise is not None and not is_local(parse_advertise(config.advertise)[1]):
        raise _needs_key("advertise", config.advertise)


def check_seed_exposure(config: PeerConfig, seed: Seed) -> None:
    """Raise `ConfigError` if a peer stays on its host, and a seed may lead to another."""
    is_here = seed.kind is SeedKind.ADDRESS and is_local(seed.target)
    # From loopback, no seed leads to another host.
    if not (is_here or is_local(config.listens_at[0])) and stays_on_host(config):
        problem = f"the seed {seed.text} is not loopback, and a mesh of several hosts needs a key: "
        raise ConfigError("join", compose(problem, KEY_REMEDIES))


def _needs_key(setting: str, value: str) -> ConfigError:
    problem = f" {value} is for a mesh of several hosts, which needs a key: "
    return ConfigError(setting, compose(the_setting(setting), problem, KEY_REMEDIES))


def check_api_exposure(config: PeerConfig) -> None:
    """Raise `ConfigError` if other hosts could use an API without a token or a certificate."""
    if config.http_token_file is not None or config.http_client_ca is not None:
        return
    for front, address in exposed_apis(config, (*_WRITABLE, "xds")):
        if not trusts_network(config, "api"):
            raise ConfigError(
                front,
                compose(
                    the_setting(front),
                    f" {address} would serve every host that reaches it: use 127.0.0.1, or give"
                    " tokens with ",
                    the_setting("http_token_file"),
                    " ('gossamer tokengen' makes them); if its clients already run without tokens,"
                    " add api to GOSSAMER_TRUST_NETWORK instead",
                ),
            )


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
