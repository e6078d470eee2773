"""A key with its value, as users of the key-value store see it."""

from base64 import b64decode, b64encode
from dataclasses import field
from typing import Annotated, Literal, Self, TypedDict

from gossamer.gossip import Reason, late_dataclass

from ._documents import Moment
from ._errors import BadInput, TooLarge
from ._instance import Instance, read_moment, show_moment
from ._limits import KEY_BYTES, KV_KEY_BYTES
from ._namespaces import check_subject
from ._validation import check_text, check_visible

DEFAULT_TYPE = "application/octet-stream"
TEXT_TYPE = "text/plain; charset=utf-8"
# The types that HTTP clients send have a few dozen characters.
CONTENT_TYPE_LENGTH = 256


class KeyValueJson(TypedDict):
    """The value of a key, or its deletion."""

    key: str
    value: Annotated[str | None, "The value as `encoding` says; null if the key was deleted."]
    encoding: Literal["utf-8", "base64"]
    content_type: str
    by: str
    written_at: Moment
    expires_at: Moment | None
    instance: Annotated[str | None, "The instance that the key is tied to, as SERVICE/ID."]
    stamp: str


@late_dataclass(frozen=True, slots=True)
class KeyValue:
    """The value of a key, or its deletion."""

    key: str
    value: bytes
    """Empty if the key was deleted."""
    content_type: str
    by: str
    """The writer: the name of a token, of a certificate, or of the peer."""
    written_at: float
    """Unix timestamp, by the mesh's clock."""
    expires_at: float | None
    """When the key expires, as a Unix timestamp by the mesh's clock; None if it has no TTL."""
    stamp: str
    """Unique for each write; a later write has a higher stamp."""
    is_deleted: bool = False
    instance: str | None = None
    """The instance whose removal deletes the key, as SERVICE/ID; None if there is none."""
    reasons: tuple[Reason, ...] = field(default=(), compare=False)
    """Why there may be a later value that this peer has not received; empty if nothing suggests it.
    """

    @property
    def degraded(self) -> bool:
        """Whether this value may be stale."""
        return bool(self.reasons)

    @property
    def text(self) -> str:
        """The value as text in UTF-8; raises `UnicodeDecodeError` for any other value."""
        return self.value.decode()

    def to_json(self) -> KeyValueJson:
        """Return its JSON document; a value that is not UTF-8 text is in base64."""
        encoding: Literal["utf-8", "base64"] = "utf-8"
        try:
            shown = self.text
        except UnicodeDecodeError:
            encoding, shown = "base64", b64encode(self.value).decode()
        return {
            "key": self.key,
            "value": None if self.is_deleted else shown,
            "encoding": encoding,
            "content_type": self.content_type,
            "by": self.by,
            "written_at": show_moment(self.written_at),
            "expires_at": None if self.expires_at is None else show_moment(self.expires_at),
            "instance": self.instance,
            "stamp": self.stamp,
        }

    @classmethod
    def deleted(cls, key: str) -> Self:
        """Return the deletion of a key, for use where its writer is unknown."""
        return cls(
            key=key,
            value=b"",
            content_type=DEFAULT_TYPE,
            by="",
            written_at=0.0,
            expires_at=None,
            stamp="",
            is_deleted=True,
        )

    @classmethod
    def from_json(cls, shown: KeyValueJson) -> Self:
        """Read the document that `to_json` returns."""
        value, ends = shown["value"], shown["expires_at"]
        is_base64 = shown["encoding"] == "base64"
        return cls(
            key=shown["key"],
            value=b64decode(value or "") if is_base64 else (value or "").encode(),
            content_type=shown["content_type"],
            by=shown["by"],
            written_at=read_moment(shown["written_at"]),
            expires_at=None if ends is None else read_moment(ends),
            stamp=shown["stamp"],
            is_deleted=value is None,
            instance=shown["instance"],
        )


def check_key(key: object) -> str:
    """Return a key: text such as `app/database/host`.

    Empty segments, `.` and `..` are refused, since clients and proxies rewrite them in paths.
    Raises `BadInput`, or `TooLarge` if it is too long.
    """
    # Each character has at least one byte, so `check_text` never refuses the length.
    if isinstance(key, str) and len(key.encode("utf-8", "replace")) > KV_KEY_BYTES:
        raise TooLarge(f"a key has at most {KV_KEY_BYTES} bytes in UTF-8: shorten it", field="key")
    text = check_text("key", key, KV_KEY_BYTES)
    check_visible("key", text)
    if any(segment in {"", ".", ".."} for segment in text.split("/")):
        raise BadInput(
            "key", "key must not begin or end with '/', or have '//', '.' or '..' in it: rename it"
        )
    return text


def check_value(value: object, field: str = "value") -> bytes:
    """Return the bytes of a value, which may be text."""
    if isinstance(value, str):
        try:
            return value.encode()
        except UnicodeEncodeError:
            raise BadInput(field, f"{field} has characters that UTF-8 cannot encode") from None
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value)
    raise BadInput(field, f"{field} must be bytes or a string, not {type(value).__name__}")


def check_instance(value: object) -> tuple[str, str]:
    """Return service and id of the instance with which a key ends."""
    if isinstance(value, Instance):
        value = f"{value.service}/{value.id}"
    text = check_text("instance", value, KEY_BYTES)
    if len(text.encode()) > KEY_BYTES:
        raise BadInput("instance", f"instance must have at most {KEY_BYTES} bytes in UTF-8")
    service, slash, name = text.rpartition("/")
    if not slash:
        raise BadInput("instance", "instance must be SERVICE/ID, such as orders/orders-1")
    return check_subject(service, name)


def check_content_type(value: object) -> str:
    """Return the type of a value, such as `application/json`."""
    text = check_text("content_type", value, CONTENT_TYPE_LENGTH)
    if not (text.isascii() and text.isprintable()):
        raise BadInput("content_type", "content_type must consist of printable ASCII characters")
    return text
