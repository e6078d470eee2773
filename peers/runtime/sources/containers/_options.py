"""The URL of an engine, and the options in its query."""

from functools import partial
from typing import NamedTuple
from urllib.parse import parse_qsl, urlsplit

from gossamer.peers.inputs import at_home
from gossamer.peers.inputs.windows import refuse_on_windows
from gossamer.peers.model import BadInput, ConfigError, clean_address, parse_address


class EngineOptions(NamedTuple):
    """What is registered of the containers."""

    explicit: bool = False
    """Only ports with a variable for the name."""
    no_env_metadata: bool = False
    """Metadata from labels alone."""
    env_metadata: frozenset[str] = frozenset({"version"})  # traffic rules read it
    """Else: the keys of the metadata that the environment may give."""
    network: str | None = None
    """The containers' own addresses in this network; empty for the only one of each container."""
    address: str | None = None
    """The host's address for published ports, in place of the peer's."""


DEFAULT_OPTIONS = EngineOptions()


def read_engine(text: str) -> tuple[str | tuple[str, int], EngineOptions]:
    """Return the address of an engine or the path of its socket, and the options.

    Raises `ConfigError`.
    """
    try:
        url = urlsplit(text)
        if url.scheme == "unix" and url.path and url.netloc in {"", "~"}:
            refuse_on_windows("an engine at a Unix socket", partial(ConfigError, "containers"))
            return at_home(url.netloc + url.path), _read_options(url.query)
        if url.scheme in {"tcp", "http"} and url.path in {"", "/"}:
            return parse_address(url.netloc, "containers"), _read_options(url.query)
    except ConfigError:
        raise
    except BadInput, ValueError:
        pass
    raise ConfigError(
        "containers",
        "containers must be the URL of an engine, such as unix:///run/podman/podman.sock or"
        f" tcp://127.0.0.1:2375, not {text!r}",
    )


def _read_options(query: str) -> EngineOptions:
    options = DEFAULT_OPTIONS
    for name, value in parse_qsl(query, keep_blank_values=True):
        match name.lower().replace("_", "-"), value:
            case "explicit", "":
                options = options._replace(explicit=True)
            case "no-env-metadata", "":
                options = options._replace(no_env_metadata=True)
            case "env-metadata", _:
                keys = (key.strip().lower().removeprefix("service_") for key in value.split(","))
                options = options._replace(env_metadata=options.env_metadata.union(keys))
            case "network", _:
                options = options._replace(network=value)
            case "address", _:
                try:
                    options = options._replace(address=clean_address(value))
                except BadInput as error:
                    raise ConfigError("containers", f"containers: {error}") from None
            case _:
                option = f"{name}={value}" if value else name
                raise ConfigError(
                    "containers",
                    f"containers has no option {option!r}: its URL takes explicit,"
                    " env-metadata=NAMES, no-env-metadata, network[=NAME] and address=HOST,"
                    " joined by '&'",
                )
    return options
