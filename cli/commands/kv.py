"""`gossamer kv`: the key-value store of the mesh."""

from __future__ import annotations

import sys
from base64 import b64decode, b64encode
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from typing import TYPE_CHECKING, BinaryIO
from unicodedata import normalize

import click

from gossamer.cli.common.click_classes import CommandGroup
from gossamer.cli.common.client import PeerAt, PeerClient
from gossamer.cli.common.completion import suggest_files, suggest_keys
from gossamer.cli.common.failures import NegativeAnswer, UserError, harmless
from gossamer.cli.common.options import SECONDS, not_empty, peer_options, securing_options
from gossamer.cli.common.output import (
    Column,
    Row,
    moment,
    natural,
    note,
    number,
    print_json,
    say,
    show,
    terminal,
)
from gossamer.cli.common.readiness import require_all_keys
from gossamer.cli.common.regions import find_regions, region_option
from gossamer.peers.inputs import ENCRYPTED, BadText, Json, parse_json, routes

if TYPE_CHECKING:
    from gossamer.peers import ValueKeys

# The parameter is called `name`, since `key` is the private key for TLS.
_key = click.argument("name", metavar="KEY", callback=not_empty, shell_complete=suggest_keys)
_prefix = click.argument("prefix", default="", metavar="[PREFIX]", shell_complete=suggest_keys)
_stamp = click.option(
    "--stamp", metavar="STAMP", help="Only if the value still has this stamp at this peer."
)

_cas = click.option(
    "--cas",
    metavar="STAMP",
    callback=not_empty,
    help="Compare-and-set: like --stamp, but mesh-wide; 0 means no value.",
)

_key_file = click.option(
    "--kv-key-file",
    "keys",
    envvar="GOSSAMER_KV_KEY_FILE",
    metavar="FILE",
    shell_complete=suggest_files,
    help="Key that encrypts the value, from 'gossamer keygen'.",
)


@click.group(cls=CommandGroup, short_help="Read and write the key-value store.")
def kv() -> None:
    """Read and write the replicated key-value (KV) store.

    \b
    gossamer kv put app/database/host 10.0.0.7
    gossamer kv get app/database/host
    gossamer kv ls app/
    gossamer kv watch app/

    Both sides of a partition accept writes. The last write wins; 'gossamer kv history' shows the
    others.
    """


@kv.command(short_help="Print the value of a key.")
@_key
@_key_file
@region_option("Read from this region; '*' is the nearest one with the key.")
@peer_options
def get(name: str, keys: str | None, region: str | None, peer: PeerAt, as_json: bool) -> None:
    """Print the exact value of KEY, or exit with 1 if it has none."""
    find_regions(PeerClient(peer), region)
    value = _decrypt(
        name, _reader(peer).read(routes.kv_value(name).with_query(region=region)), keys
    )
    if as_json:
        found = (
            PeerClient(peer).ask(routes.kv_details(name).with_query(region=region)).get("items", [])
        )
        shown: Json = next(iter(found), {})
        if shown and _value(shown).startswith(ENCRYPTED):
            shown |= {"value": b64encode(value).decode(), "encoding": "base64"}
        print_json(shown)
        return
    sys.stdout.buffer.write(value)
    if sys.stdout.isatty() and not value.endswith(b"\n"):
        click.echo()


@kv.command(short_help="Write the value of a key.")
@_key
@click.argument("value", required=False)
@click.option(
    "--file",
    type=click.File("rb"),
    metavar="FILE",
    help="Read the value from this file; '-' is stdin.",
)
@click.option("--type", "content_type", metavar="TYPE", help="Content type of the value.")
@click.option(
    "--ttl",
    type=SECONDS,
    help="Delete the key after this time.",
    metavar="SECONDS",
)
@click.option(
    "--instance",
    metavar="SERVICE/ID",
    help="Delete the key when this instance is removed.",
)
@click.option("--new", is_flag=True, help="Write only if the key has no value yet.")
@_stamp
@_cas
@securing_options
@_key_file
@peer_options
def put(
    name: str,
    value: str | None,
    file: BinaryIO | None,
    content_type: str | None,
    ttl: float | None,
    instance: str | None,
    new: bool,
    stamp: str | None,
    cas: str | None,
    securing: dict[str, object],
    keys: str | None,
    peer: PeerAt,
    as_json: bool,
) -> None:
    """Set KEY to VALUE, or to the contents of a file.

    \b
    gossamer kv put app/host 10.0.0.7
    gossamer kv put app/config.json --file config.json --type application/json
    gossamer kv put app/version 8 --cas STAMP
    gossamer kv put workers/7 busy --instance orders/orders-1
    """
    if (value is None) is (file is None):
        raise UserError("Give either VALUE or --file, not both.")
    if cas is not None and (new or stamp is not None):
        raise UserError("Give --cas without --stamp and --new; --cas 0 writes only a new key.")
    data = (value or "").encode("utf-8", "surrogateescape") if file is None else _read_value(file)
    if keys is not None:
        with _key_errors():
            data = _open_keys(keys).encrypt(name, data)
    written = PeerClient(peer).ask(
        routes.kv_put(name, ttl=ttl, instance=instance, securing=securing).with_query(cas=cas),
        data,
        stamp=stamp,
        is_new=new,
        content_type=content_type,
    )
    if as_json:
        print_json(written)
    else:
        say(f"Wrote {name}.")


@kv.command(short_help="Delete a key, or all keys with a prefix.")
@_key
@click.option("--recurse", "-r", is_flag=True, help="Delete all keys that begin with KEY.")
@_stamp
@_cas
@securing_options
@peer_options
def delete(
    name: str,
    recurse: bool,
    stamp: str | None,
    cas: str | None,
    securing: dict[str, object],
    peer: PeerAt,
    as_json: bool,
) -> None:
    """Delete KEY. Its history is kept for a day."""
    if recurse:
        if cas is not None or stamp is not None:
            raise UserError("--cas and --stamp are for one key; omit them with --recurse.")
        keys = _delete_prefix(_reader(peer), name, securing)
        if as_json:
            print_json({"keys": keys})
        else:
            say(f"Deleted {number(len(keys), 'key')}.")
        return
    if cas is not None and stamp is not None:
        raise UserError("Give either --cas or --stamp, not both.")
    PeerClient(peer).ask(routes.kv_delete(name, securing).with_query(cas=cas), stamp=stamp)
    if as_json:
        print_json({"key": name})
    else:
        say(f"Deleted {name}.")


def _delete_prefix(client: PeerClient, prefix: str, securing: dict[str, object]) -> list[str]:
    from gossamer.peers.model import KV_BATCH

    require_all_keys(client, "Nothing was deleted.")
    keys: list[str] = client.ask(routes.kv_keys(prefix, recurse=True))["keys"]
    if not keys:
        raise NegativeAnswer(f"No key begins with {prefix}.")
    for first in range(0, len(keys), KV_BATCH):
        batch = dict.fromkeys(keys[first : first + KV_BATCH])
        try:
            client.ask(routes.kv_put_all(securing=securing), {"values": batch})
        except click.ClickException:
            note(f"Failed after {first} of {number(len(keys), 'key')}.")
            raise
    return keys


@kv.command(short_help="List keys.")
@_prefix
@click.option("--recurse", "-r", is_flag=True, help="List all keys, not only the next level.")
@region_option("List this region's exported keys; '*' for all regions.")
@peer_options
def ls(prefix: str, recurse: bool, region: str | None, peer: PeerAt, as_json: bool) -> None:
    """List the keys and folders that begin with PREFIX, up to the next slash."""
    find_regions(PeerClient(peer), region)
    found = _reader(peer).ask(routes.kv_keys(prefix, recurse=recurse).with_query(region=region))
    if as_json:
        print_json(found)
        return
    for each in sorted(found.get("keys", []), key=natural):
        say(str(each))


@kv.command(short_help="Watch values for changes.")
@_prefix
@peer_options
def watch(prefix: str, peer: PeerAt, as_json: bool) -> None:
    """Print the values under PREFIX, then each change."""
    for found in _reader(peer).events(routes.kv_value(prefix)):
        if as_json:
            print_json(found, indent=None)
        elif found.get("value") is None:
            click.echo(f"{click.style('-', fg='red')} {harmless(str(found.get('key')))}")
        else:
            said = f"{found.get('key')} = {_short(found)}"
            click.echo(f"{click.style('~', fg='yellow')} {harmless(said)}")
        sys.stdout.flush()


@kv.command(short_help="Show the last values of a key, or restore one.")
@_key
@click.option("--restore", metavar="STAMP", help="Restore the value with this stamp.")
@peer_options
def history(name: str, restore: str | None, peer: PeerAt, as_json: bool) -> None:
    """Show the last ten writes of KEY, newest first, or roll back to one.

    \b
    gossamer kv history app/host
    gossamer kv history app/host --restore STAMP
    """
    found = _reader(peer).ask(routes.kv_history(name))
    writes = found.get("items", [])
    if restore is not None:
        before = next((each for each in writes if each.get("stamp") == restore), None)
        if before is None or before.get("value") is None:
            raise NegativeAnswer(f"{name} has no value with this stamp; see 'gossamer kv history'.")
        content_type = str(before.get("content_type"))
        written = PeerClient(peer).ask(
            routes.kv_put(name), _value(before), content_type=content_type
        )
        if as_json:
            print_json(written)
        else:
            say(f"Wrote {name} as it was at {moment(str(before['written_at']))}.")
    elif as_json:
        print_json(found)
    elif not writes:
        raise NegativeAnswer(f"{name} has no history here; see 'gossamer kv ls'.")
    else:
        show(_HISTORY, writes)


@kv.command("export", short_help="Print all keys and values as JSON.")
@_prefix
@click.option("--stale", is_flag=True, help="Export even if the peer may lack keys.")
@peer_options
def export_command(prefix: str, stale: bool, peer: PeerAt, as_json: bool) -> None:
    """Export the keys and values under PREFIX as JSON.

    \b
    gossamer kv export app/ > app.json
    gossamer kv import app.json --http OTHER:8761

    Exits with 1 if the peer has not joined its mesh or is still syncing.
    """
    if not stale:
        require_all_keys(PeerClient(peer), "Ask another peer, or add --stale.")
    print_json(_reader(peer).ask(routes.kv_items(prefix)))


@kv.command("import", short_help="Import keys from an export.")
@click.argument("file", type=click.File("rb"))
@securing_options
@peer_options
def import_command(
    file: BinaryIO, securing: dict[str, object], peer: PeerAt, as_json: bool
) -> None:
    """Import the output of 'gossamer kv export' or 'consul kv export'; '-' reads stdin.

    Other keys are kept, and keys tied to an instance are skipped. If a key is rejected, the rest
    are written and the exit code is 2.
    """
    client, written = PeerClient(peer), 0
    items = [each for each in _read_export(file) if _outlives_export(each)]
    names = Counter(normalize("NFC", str(each["key"])) for each in items)
    refused: list[UserError] = []
    last: Json | None = None
    try:
        for name in (name for name, count in names.items() if count > 1):
            # Written one by one, a spelling would replace the other; the loop below sets the types.
            same = [each for each in items if normalize("NFC", str(each["key"])) == name]
            texts = {each["key"]: each["data"][:4096].decode(errors="ignore") for each in same}
            if len(texts) > 1:
                with suppress(UserError):  # the loop below names the key
                    client.ask(routes.kv_put_all(), {"values": texts})
        for item in items:
            try:
                # When the last key is secured, all keys before it are too.
                _import_key(client, item, securing if item is items[-1] else {})
            except UserError as error:
                note(f"Skipped {item['key']}: {error.message}")
                refused.append(error)
            else:
                written, last = written + 1, item
        if securing and last is not None and last is not items[-1]:
            _import_key(client, last, securing)
    except click.ClickException:
        at = items[min(written + len(refused), len(items) - 1)]["key"]
        note(f"Wrote {number(written, 'key')}, and failed at {at}.")
        raise
    if refused:
        note(f"Wrote {number(written, 'key')}, and skipped {len(items) - written}.")
        raise refused[0]
    if as_json:
        print_json({"written": written})
    else:
        say(f"Wrote {number(written, 'key')}.")


def _import_key(client: PeerClient, item: Json, securing: dict[str, object]) -> None:
    from gossamer.peers.model import TRAFFIC_KEYS, Traffic

    left, data = _seconds_left(item), item["data"]
    if str(item["key"]).startswith(TRAFFIC_KEYS) and not data.strip().strip(b"\"'"):
        data = str(Traffic()).encode()  # earlier versions accepted an empty value for undone rules
    client.ask(
        routes.kv_put(
            str(item["key"]), ttl=None if left is None else max(left, 1), securing=securing
        ),
        data,
        content_type=str(item["content_type"]) if item.get("content_type") else None,
    )


def _reader(peer: PeerAt) -> PeerClient:
    return PeerClient(peer, notes_doubt=True)


def _decrypt(name: str, value: bytes, keys: str | None) -> bytes:
    if not value.startswith(ENCRYPTED):
        return value
    if keys is None:
        raise UserError(f"The value of {name} is encrypted; give its key with --kv-key-file FILE.")
    with _key_errors():
        return _open_keys(keys).decrypt(name, value)


def _open_keys(path: str) -> ValueKeys:
    # The import takes 50 ms.
    from gossamer.peers import ValueKeys

    return ValueKeys(path)


@contextmanager
def _key_errors() -> Iterator[None]:
    from gossamer.peers import GossamerError

    try:
        yield
    except GossamerError as error:
        raise UserError(f"{error}.") from None


def _read_value(file: BinaryIO) -> bytes:
    from gossamer.peers.model import KV_VALUE_BYTES

    data = file.read(KV_VALUE_BYTES + 1)
    if len(data) > KV_VALUE_BYTES:
        raise UserError(f"{file.name} is too large: a value has at most {KV_VALUE_BYTES} bytes.")
    return data


def _read_export(file: BinaryIO) -> list[Json]:
    """Return the keys of an export of `gossamer` or `consul`, each with its value as `data`."""
    from gossamer.peers.fronts.consul.codec import value_type

    try:
        document = parse_json(file.read())
    except BadText as error:
        raise UserError(f"{file.name} {error}; nothing was written.") from None
    found = document.get("items") if isinstance(document, dict) else document
    if not isinstance(found, list) or not all(isinstance(each, dict) for each in found):
        raise UserError(
            "The file is not an output of 'gossamer kv export' or 'consul kv export'; nothing was"
            " written."
        )
    # Consul's HTTP API writes the names with capitals.
    items = [{name.lower(): value for name, value in each.items()} for each in found]
    for place, item in enumerate(items, start=1):
        key = item.get("key")
        try:
            if not key or not isinstance(key, str):
                raise ValueError("it has no key")
            if "flags" in item:  # from Consul
                value = item.get("value")
                item |= {"value": "" if value is None else value, "encoding": "base64"}
            elif found is document and "encoding" not in item:
                raise ValueError('it needs an "encoding", which is utf-8 or base64')
            item["data"] = _value(item)
            if "flags" in item:
                if type(item["flags"]) is not int:
                    raise ValueError("its flags must be an integer")
                item["content_type"] = value_type(item["data"], item["flags"])
            _seconds_left(item)
        except ValueError as error:
            raise UserError(
                f"Key {place}, {key}, cannot be read: {error}; nothing was written."
            ) from None
    # Consul exports folders as keys without a value.
    return [each for each in items if each["data"] or "flags" not in each or each["key"][-1] != "/"]


def _value(item: Json) -> bytes:
    """Return the value of a key as bytes; raises `ValueError` if it is not valid."""
    value, encoding = item.get("value"), item.get("encoding") or "utf-8"
    if not isinstance(value, str):
        raise ValueError("its value must be a string in quotes")
    if not isinstance(encoding, str) or encoding.lower() not in {"utf-8", "base64"}:
        raise ValueError("its encoding must be utf-8 or base64")
    is_text = encoding.lower() == "utf-8"
    try:
        return value.encode() if is_text else b64decode("".join(value.split()), validate=True)
    except ValueError:
        wanted = "valid text" if is_text else "base64"
        raise ValueError(f"its value is not {wanted}") from None


def _outlives_export(item: Json) -> bool:
    left = _seconds_left(item)
    return (left is None or left >= 1) and not item.get("instance")


def _seconds_left(item: Json) -> float | None:
    ends = item.get("expires_at")
    if ends is None:
        return None
    try:
        return round((datetime.fromisoformat(ends) - datetime.now(UTC)).total_seconds(), 3)
    except (ValueError, TypeError):
        example = "2030-01-31T12:00:00Z"
        raise ValueError(f"its expires_at must be a time such as {example}") from None


def _short(item: Row) -> str:
    if item.get("value") is None:
        return "(deleted)"
    value = _value(dict(item))
    if value.startswith(ENCRYPTED):
        return "(encrypted)"
    if item.get("encoding") == "base64":
        return f"({len(value)} bytes)"
    text = str(item.get("value"))
    return text if len(text) <= 60 else f"{text[:57]}..."


def _written(item: Row) -> str:
    # In a pipe, the first column must not contain spaces.
    return moment(str(item["written_at"])) if terminal() else str(item["written_at"])


_HISTORY = (
    Column("WRITTEN", _written),
    Column("BY", lambda row: str(row.get("by"))),
    Column("STAMP", lambda row: str(row.get("stamp"))),
    Column("VALUE", _short),
)
