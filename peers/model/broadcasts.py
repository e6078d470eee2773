"""Broadcasts as users see them; only peers that send or get one import this."""

import re
from base64 import b64decode, b64encode
from collections.abc import Mapping
from dataclasses import field
from typing import Any, Self

from gossamer.gossip import late_dataclass, set_module

from ._errors import BadInput, TooLarge, shorten
from ._instance import read_moment, show_moment
from ._key_value import check_value

PAYLOAD_BYTES = 16 * 1024
NAME = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.:-]{0,127}")


@late_dataclass(frozen=True, slots=True)
class Broadcast:
    """A message from one peer to all, or a notice that you have missed some.

    A notice has `missed`, an empty name and no payload; it comes whichever name you watch.
    You get one if you read too slowly, or after a partition that lasted over five minutes or in
    which the sender restarted.
    """

    name: str
    payload: bytes = b""
    sender: str = ""
    """The name of the peer that sent it; in a notice, of the peer that knew of them, if any."""
    id: str = ""
    """The same at all peers."""
    at: float = 0.0
    """When it was sent, as a Unix timestamp by the mesh's clock."""
    missed: int = 0
    """How many you have missed here; it may count other names, and some from before your start."""
    filters: tuple[str, ...] = field(default=(), repr=False, compare=False)
    """The node, service and tag filters of a Consul event; omitted from JSON."""

    @property
    def text(self) -> str:
        """The payload as UTF-8; other bytes become U+FFFD."""
        return self.payload.decode(errors="replace")

    @classmethod
    def from_json(cls, shown: Mapping[str, Any]) -> Self:
        """Read the document that `to_json` returns."""
        payload = b64decode(shown["base64"]) if "base64" in shown else shown["text"].encode()
        at = read_moment(shown["at"]) if shown["at"] else 0.0
        return cls(shown["name"], payload, shown["sender"], shown["id"], at, shown["missed"])

    def to_json(self) -> dict[str, Any]:
        """Return the document of an event over HTTP; it has `base64` if the payload is binary."""
        text, at = self.text, show_moment(self.at) if self.at else None
        shown = {"name": self.name, "id": self.id, "sender": self.sender, "at": at}
        exact = (
            {} if text.encode() == self.payload else {"base64": b64encode(self.payload).decode()}
        )
        return {**shown, "text": text, **exact, "missed": self.missed}


def check_broadcast_name(name: object) -> str:
    """Return the name of a broadcast or a query, which share one scope; raises `BadInput`."""
    if not isinstance(name, str) or not NAME.fullmatch(name):
        raise BadInput(
            "name",
            "name must have 1 to 128 letters, digits and _ . : -, and begin with a letter, a digit"
            f" or _, not {shorten(repr(name))}",
        )
    return name


def check_payload(value: object, most: int = PAYLOAD_BYTES, field: str = "payload") -> bytes:
    """Return bytes, or a text as UTF-8; raises `BadInput` or `TooLarge`."""
    data = check_value(value, field)
    if len(data) > most:
        remedy = "write it to a key, and send the key's name"
        raise TooLarge(
            f"the {field} has {len(data)} bytes, and the limit is {most}: {remedy}", field
        )
    return data


set_module("gossamer", Broadcast)
