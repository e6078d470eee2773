"""The arguments of the `from_env` constructors, from the variables that commands read."""

from typing import Any

from gossamer.peers.api_client import address_from_env, credentials_from_env
from gossamer.peers.model import BadInput

from ._failover import PeerFailover


def arguments_from_env() -> tuple[dict[str, Any], str | None]:
    """Return the arguments and the token file; raises `BadInput` that names a variable or file."""
    peers = address_from_env()
    try:
        PeerFailover(peers)
        arguments = {"peers": peers, **credentials_from_env()._asdict()}
    except BadInput as error:
        raise BadInput("peers", f"GOSSAMER_HTTP: {error}") from None
    except ValueError as error:
        raise BadInput("token", str(error)) from None
    token_file = arguments.pop("token_file")
    return arguments, token_file
