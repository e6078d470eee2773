"""Values that clients encrypt before they store them."""

from pathlib import Path
from unicodedata import normalize

import pytest

from gossamer import BadInput, ConfigError, ValueKeys
from gossamer.gossip import PLAIN, KeyRing
from gossamer.peers.runtime.encryption import make_key, write_key_file


def keys_in(path: Path, *ids: int) -> ValueKeys:
    write_key_file(path, KeyRing(tuple(map(make_key, ids)), ids[0]))
    return ValueKeys(path)


def test_a_value_is_read_with_its_key_and_under_its_name_alone(tmp_path: Path) -> None:
    """A value can be decrypted only under its own name.

    Otherwise a client with write access could copy a secret to another name.
    """
    keys = keys_in(tmp_path / "one", 1)
    hidden = keys.encrypt("app/password", "secret")
    assert b"secret" not in hidden
    assert len(hidden) == len("secret") + 42
    assert hidden != keys.encrypt("app/password", "secret")
    assert keys.decrypt("app/password", hidden) == b"secret"
    wrong = [
        (keys, "app/other", hidden),
        (keys, "app/password", hidden[:-1]),
        (keys, "app/password", hidden[:20]),
        (keys, "app/password", b"plain"),
        (keys_in(tmp_path / "two", 1), "app/password", hidden),
        (keys_in(tmp_path / "three", 2), "app/password", hidden),
    ]
    for each, name, value in wrong:
        with pytest.raises(BadInput):
            each.decrypt(name, value)


def test_a_key_can_be_replaced(tmp_path: Path) -> None:
    """New values use the file's current key; its other keys still decrypt old values."""
    first, second = make_key(1), make_key(2)
    path = tmp_path / "keys"
    write_key_file(path, KeyRing((first,), 1))
    old = ValueKeys(path).encrypt("key", b"1")
    write_key_file(path, KeyRing((first, second), 2))
    keys = ValueKeys(path)
    assert keys.decrypt("key", old) == b"1"
    write_key_file(path, KeyRing((second,), 2))
    assert ValueKeys(path).decrypt("key", keys.encrypt("key", b"2")) == b"2"


def test_a_file_without_a_key_in_use_encrypts_nothing(tmp_path: Path) -> None:
    """The file is refused, since the values would be stored in plain text by mistake."""
    path = tmp_path / "keys"
    write_key_file(path, KeyRing((make_key(1),), PLAIN, plain=True))
    with pytest.raises(ConfigError):
        ValueKeys(path)


def test_a_value_is_read_by_the_same_name_in_other_characters(tmp_path: Path) -> None:
    """A name's Unicode form may differ between keyboards and between file systems."""
    keys = keys_in(tmp_path / "keys", 1)
    apart, composed = normalize("NFD", "clé"), normalize("NFC", "clé")
    assert keys.decrypt(composed, keys.encrypt(apart, "1")) == b"1"
    assert keys.decrypt(apart, keys.encrypt(composed, "1")) == b"1"
