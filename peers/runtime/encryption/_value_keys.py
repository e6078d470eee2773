"""Encrypts values so that only owners of a key can read them; peers store and send them unread.

    offset  bytes  field
    0       10     the mark `ENCRYPTED`
    10      4      id of the key
    14      12     nonce, drawn at random for each value
    26      ...    encrypted value, and 16 bytes of tag

AES-256-GCM binds a value to the name of its key in the store, so that a writer cannot put the
password of one database under the name of another.
With random nonces a key may encrypt 2^32 values (NIST SP 800-38D, section 8.3); each write is one.
"""

import secrets
from contextlib import suppress
from unicodedata import normalize

from gossamer.gossip import PLAIN, set_module
from gossamer.peers.inputs import ENCRYPTED
from gossamer.peers.model import BadInput, ConfigError

from ._key_file import StrPath, read_key_file

_ID_BYTES = 4
_NONCE_BYTES = 12
_NONCE_AT = len(ENCRYPTED) + _ID_BYTES
_VALUE_AT = _NONCE_AT + _NONCE_BYTES


class ValueKeys:
    """Encrypts values for the key-value store, with the keys of a file from `gossamer keygen`.

    Give the file to the programs that may read the values, and to no peer.
    Raises `ConfigError` if the file cannot be used.
    """

    def __init__(self, path: StrPath) -> None:
        ring = read_key_file(path)
        if ring.use == PLAIN:
            raise ConfigError(
                "kv_key_file", f"key file {path} says plain: name in it the key to encrypt with"
            )
        self._use = ring.use
        self._secrets = {key.id: key.secret for key in ring.keys}

    def encrypt(self, key: str, value: bytes | str) -> bytes:
        """Return the encrypted value for a key of the store; it has 42 bytes more."""
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM

        data = value.encode() if isinstance(value, str) else value
        nonce = secrets.token_bytes(_NONCE_BYTES)
        sealed = AESGCM(self._secrets[self._use]).encrypt(nonce, data, key.encode())
        return ENCRYPTED + self._use.to_bytes(_ID_BYTES, "big") + nonce + sealed

    def decrypt(self, key: str, value: bytes) -> bytes:
        """Return a value that was encrypted for this key of the store.

        Raises `BadInput` if it was not, or not with one of these keys.
        """
        from cryptography.exceptions import InvalidTag
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM

        if not value.startswith(ENCRYPTED):
            raise BadInput("value", f"the value of {key} is not encrypted: read it without a key")
        key_id = int.from_bytes(value[len(ENCRYPTED) : _NONCE_AT], "big")
        if key_id not in self._secrets:
            raise BadInput(
                "value",
                f"the value of {key} is encrypted with key {key_id}: name the file that has it",
            )
        cipher = AESGCM(self._secrets[key_id])
        # The writer may have typed the same name in another Unicode form.
        for name in dict.fromkeys((key, normalize("NFC", key), normalize("NFD", key))):
            with suppress(InvalidTag, ValueError):
                return cipher.decrypt(value[_NONCE_AT:_VALUE_AT], value[_VALUE_AT:], name.encode())
        raise BadInput(
            "value",
            f"the value of {key} was encrypted with another key {key_id}, or for another name,"
            " or it is damaged: write it again",
        )


set_module("gossamer", ValueKeys)
