"""The files that `gossamer kv` reads, without a peer."""

import gzip
import json
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from gossamer.cli.commands.kv import kv
from gossamer.cli.commands.kv_files import _import_key, _read_export
from gossamer.cli.common.failures import UserError
from gossamer.peers.fronts.consul.codec import flags_of

# The output of Consul 1.7.3 after `kv put app/straße größe`, two bytes, a folder and an empty
# value.
CONSUL = """[
	{"key": "app/", "flags": 0, "value": ""},
	{"key": "app/bytes", "flags": 42, "value": "/wA="},
	{"key": "app/empty", "flags": 0, "value": ""},
	{"key": "app/straße", "flags": 0, "value": "Z3LDtsOfZQ=="}
]
"""


def read(path: Path, text: str, encoding: str = "utf-8") -> dict[str, bytes]:
    """Return the keys and values in an export with this text."""
    path.write_bytes(text.encode(encoding))
    with path.open("rb") as file:
        return {each["key"]: each["data"] for each in _read_export(file)}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_the_export_of_consul_is_read(tmp_path: Path, encoding: str) -> None:
    assert read(tmp_path / "kv.json", CONSUL, encoding) == {
        "app/bytes": b"\xff\0",
        "app/empty": b"",
        "app/straße": "größe".encode(),
    }


def test_the_flags_of_consul_are_kept(tmp_path: Path) -> None:
    """Clients of Consul get them from a peer's Consul port."""
    (tmp_path / "kv.json").write_text(CONSUL)
    with (tmp_path / "kv.json").open("rb") as file:
        types = {each["key"]: each["content_type"] for each in _read_export(file)}
    assert {key: flags_of(each) for key, each in types.items()} == {
        "app/bytes": 42,
        "app/empty": 0,
        "app/straße": 0,
    }


def test_values_are_text_or_base64(tmp_path: Path) -> None:
    """The encoding's name may be in capitals, and base64 may have short lines."""
    items: list[dict[str, Any]] = [
        {"key": "a", "value": "x"},
        {"key": "b", "value": "eA\n==", "encoding": "Base64"},
    ]
    assert read(tmp_path / "kv.json", json.dumps({"items": items})) == {"a": b"x", "b": b"x"}


def test_a_list_may_have_keys_of_both_programs(tmp_path: Path) -> None:
    """`jq .items` makes such a list; a value that could be text or base64 is refused."""
    items: list[dict[str, Any]] = [
        {"key": "a", "value": "fast", "encoding": "utf-8"},
        {"Key": "b", "Value": None, "Flags": 0, "CreateIndex": 7},
    ]
    assert read(tmp_path / "kv.json", json.dumps(items)) == {"a": b"fast", "b": b""}
    with pytest.raises(UserError, match='Key 1, a, cannot be read: it needs an "encoding"'):
        read(tmp_path / "kv.json", '[{"key": "a", "value": "fast"}]')
    with pytest.raises(UserError, match="its value must be a string"):
        read(tmp_path / "kv.json", '[{"key": "a", "value": false, "flags": 0}]')


@pytest.mark.parametrize(
    ("item", "said"),
    [
        ({"key": "a", "value": 5}, "Key 2, a, cannot be read: its value must be a string"),
        ({"key": "a", "value": ["x"]}, "its value must be a string"),
        ({"key": "a"}, "its value must be a string"),
        ({"key": "a", "value": "eA==", "encoding": "hex"}, "its encoding must be utf-8 or base64"),
        ({"key": "a", "value": "größe", "encoding": "base64"}, "its value is not base64"),
        ({"key": "a", "value": "x", "expires_at": "soon"}, "its expires_at must be a"),
        ({"key": "a", "value": "x", "expires_at": "2030-01-31T12:00:00"}, "such as 2030-01-31T12"),
        ({"key": "a", "value": "x", "expires_at": 5}, "its expires_at must be a time"),
        ({"key": "a", "value": "\ud800"}, "its value is not valid text"),
        ({"value": "x"}, "it has no key"),
        ({"key": "a", "value": "", "flags": "5"}, "its flags must be an integer"),
    ],
)
def test_what_is_no_value_is_refused_with_its_key(tmp_path: Path, item: Any, said: str) -> None:
    """The error names the key; without it, the import would write a wrong text."""
    text = json.dumps({"items": [{"key": "good", "value": "x"}, item]})
    with pytest.raises(UserError, match=f"{said}.*; nothing was written"):
        read(tmp_path / "kv.json", text)


def test_a_comma_too_many_is_named_with_its_line(tmp_path: Path) -> None:
    """People often leave a comma behind when they edit an export."""
    with pytest.raises(UserError, match=r"is not JSON: .* \(at line [56]\)"):
        read(tmp_path / "kv.json", CONSUL.replace("}\n]", "},\n]"))


def test_a_snapshot_is_not_mistaken_for_an_export_in_another_encoding(tmp_path: Path) -> None:
    (tmp_path / "a.snap").write_bytes(gzip.compress(b"{}"))
    result = CliRunner().invoke(kv, ["import", str(tmp_path / "a.snap")])
    assert result.exit_code == 2
    assert "gossamer snapshot restore FILE --merge" in result.output


def test_a_file_that_is_too_large_for_a_value_is_refused_at_once(tmp_path: Path) -> None:
    """The command checks the size before it contacts a peer."""
    (tmp_path / "large").write_bytes(bytes(600_000))
    answer = CliRunner().invoke(kv, ["put", "a", "--file", str(tmp_path / "large")])
    assert isinstance(answer.exception, SystemExit)
    assert "a value has at most 524288 bytes" in answer.output


def test_home_and_negative_numbers_are_understood(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The shell does not expand `~` after an equals sign, and `-5` is a value, not an option."""
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / "bad.json").write_text("{")
    answer = CliRunner().invoke(kv, ["import", "~/bad.json"])
    assert f"{tmp_path}/bad.json is not JSON" in answer.output
    number = ["put", "a", "-5.5", "--file", "-"]
    assert "Give either VALUE or --file" in CliRunner().invoke(kv, number).output
    assert "--tll" in CliRunner().invoke(kv, [*number, "--tll", "5"]).output


@pytest.mark.parametrize(("key", "sent"), [("gossamer/traffic/orders", b"none"), ("app/a", b"")])
def test_empty_traffic_rules_of_an_earlier_export_are_imported(key: str, sent: bytes) -> None:
    """A peer refuses them as they are."""
    client = Mock()
    _import_key(client, {"key": key, "data": b""}, {})
    assert client.ask.call_args.args[1] == sent
