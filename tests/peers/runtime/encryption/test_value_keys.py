"""Values that clients encrypt before they store them."""

import pickle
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


@pytest.fixture
def wait(monkeypatch):
    """A function that advances the clock of all `ValueKeys`."""
    waits = []
    monkeypatch.setattr(
        "gossamer.peers.runtime.encryption._value_keys.monotonic", lambda: sum(waits)
    )
    return waits.append


@pytest.mark.parametrize("new_id", [1, 2])
def test_running_programs_follow_a_rotation(tmp_path, monkeypatch, wait, new_id):
    monkeypatch.setenv("HOME", str(tmp_path))
    reader, writer = keys_in(tmp_path / "keys", 1), ValueKeys("~/keys")
    old = writer.encrypt("key", "old")
    newcomer = keys_in(tmp_path / "keys", new_id)
    assert reader.decrypt("key", newcomer.encrypt("key", "new")) == b"new"
    wait(3)
    assert newcomer.decrypt("key", writer.encrypt("key", "new")) == b"new"
    assert reader.decrypt("key", old) == writer.decrypt("key", old) == b"old"


def test_keys_stay_while_the_file_is_half_written_or_missing(tmp_path, wait):
    path = tmp_path / "keys"
    keys, reader = keys_in(path, 1, 2), ValueKeys(path)
    content, foreign = path.read_bytes(), keys_in(tmp_path / "other", 3).encrypt("key", "1")
    for length in range(len(content), -20, -20):
        path.write_bytes(content[:length]) if length > 0 else path.unlink()
        wait(3)
        with pytest.raises(BadInput, match="with key 3"):
            reader.decrypt("key", foreign)
        assert reader.decrypt("key", keys.encrypt("key", "1")) == b"1"


def test_ordinary_calls_touch_no_file(tmp_path, monkeypatch, wait):
    keys = keys_in(tmp_path / "keys", 1)
    wait(3)
    keys.encrypt("key", "1")
    with monkeypatch.context() as patch:
        patch.delattr("os.stat")
        patch.delattr("os.open")
        wait(1.9)
        value = keys.encrypt("key", "1")
        wait(60)
        assert keys.decrypt("key", value) == b"1"


def test_a_copy_for_another_process_follows_the_file_too(tmp_path):
    copy = pickle.loads(pickle.dumps(keys_in(tmp_path / "keys", 1)))
    assert copy.decrypt("key", keys_in(tmp_path / "keys", 2).encrypt("key", "1")) == b"1"
