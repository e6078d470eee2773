"""The commands that create the secrets of a peer's APIs: `tokengen` and `certgen`."""

from pathlib import Path

import click

from gossamer.cli.common.click_classes import Command
from gossamer.cli.common.completion import suggest_files
from gossamer.cli.common.failures import UserError
from gossamer.cli.common.output import note


@click.command(cls=Command, short_help="Add a token to a token file, and print it.")
@click.argument("name")
@click.argument("scopes", nargs=-1, required=True, metavar="SCOPE...")
@click.option(
    "--file",
    default="tokens.toml",
    show_default=True,
    metavar="FILE",
    shell_complete=suggest_files,
    help="The token file.",
)
def tokengen(name: str, scopes: tuple[str, ...], file: str) -> None:
    """Add a new token to the token file, and print it. Logs show NAME for its requests.

    \b
    export GOSSAMER_TOKEN=$(gossamer tokengen ops all)
    gossamer tokengen orders read register:orders
    gossamer run --http-token-file tokens.toml

    The scopes are read, register:SERVICE, kv:read:PREFIX, kv:write:PREFIX, traffic:SERVICE,
    broadcast:NAME, operate and all. A new file is readable only by you.
    """
    from gossamer.peers.model import GossamerError
    from gossamer.peers.runtime.access import add_token

    try:
        token = add_token(file, name, scopes)
    except GossamerError as error:
        raise UserError(str(error)) from error
    click.echo(token)
    note(f"Added {name} to {file}; give that file to all peers with --http-token-file.")


@click.command(cls=Command, short_help="Create TLS certificates, and a CA if there is none.")
@click.argument("subjects", nargs=-1, required=True, metavar="NAME[,NAME]...")
@click.option("--client", is_flag=True, help="Also valid for a client, as a sidecar needs.")
def certgen(subjects: tuple[str, ...], client: bool) -> None:
    """Write NAME.pem and NAME.key for each argument: a certificate for 90 days, and its key.

    \b
    gossamer certgen web-1,10.0.0.7 web-2,10.0.0.8
    gossamer certgen --client orders.service.gossamer

    An argument lists all host names and addresses of one certificate. The CA is ca.pem and ca.key
    in this directory; keep ca.key off the peers' hosts. To renew a certificate, run the same
    command again, which keeps its key.
    """
    from gossamer.peers.system.files import locked_directory

    from .certificate_authority import Authority, parse_subjects

    wanted = parse_subjects(subjects)
    try:
        with locked_directory(Path()):
            authority = Authority.open()
            for names in wanted:
                authority.issue(names, client=client)
    except OSError as error:
        raise UserError(f"Cannot write certificates here: {error.strerror}.") from error
