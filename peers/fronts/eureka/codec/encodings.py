"""The forms of requests and answers: XML or JSON, whole or compact, compressed or not.

In Python, an XML element is a dict of its children, with its attributes under `@name`, or else
its text. The text of an element with attributes is under `$`. Eureka's JSON is the same.

Eureka's server uses the library XStream, which escapes the names of elements: `_` is `__`, `$` is
`_-`, and a character that no name may have is `_.` with four hexadecimal digits.
"""

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Literal
from urllib.parse import parse_qsl
from xml.etree.ElementTree import Element, ParseError, TreeBuilder
from xml.sax.saxutils import escape

from defusedxml.ElementTree import DefusedXMLParser

from gossamer.peers.model import Instance
from gossamer.peers.system.http import HttpError, Request

from ._instances import COMPACT, Document, show_instance

# An instance has three levels, and one more around it.
DEPTH = 8
# More than a record has room for; this many take 15 ms.
ELEMENTS = 2000

_ESCAPED = re.compile(r"__|_-|(?:_\.[0-9a-fA-F]{4})+")
# Letters beyond ASCII are escaped too: parsers disagree on which of them a name may have.
_UNFIT = re.compile(r"[^A-Za-z0-9.-]|^[^A-Za-z]")
_PLAIN = re.compile(r"[\w.:/$ -]*", re.ASCII)
# Characters that XML 1.0 cannot contain, even escaped.
_IMPOSSIBLE = re.compile("[^\t\n\r -\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")


class _Builder(TreeBuilder):
    def __init__(self) -> None:
        super().__init__()
        self._depth = 0
        self._count = 0

    def start(self, tag: str, attrs: dict[str, str], /) -> Element:
        self._depth += 1
        self._count += 1
        if self._depth > DEPTH or self._count > ELEMENTS:
            raise ValueError(f"more than {ELEMENTS} elements, or {DEPTH} levels of nesting")
        return super().start(tag, attrs)

    def end(self, tag: str, /) -> Element:
        self._depth -= 1
        return super().end(tag)


def parse_xml(body: bytes) -> dict[str, object]:
    """Return a document by the name of its root; raise `ValueError` if it is not plain XML.

    A document with a DTD or with entities of its own is refused.
    """
    parser = DefusedXMLParser(target=_Builder(), forbid_dtd=True)
    try:
        parser.feed(body)
        root = parser.close()
    except (ParseError, LookupError) as error:
        raise ValueError(str(error)) from error
    return {root.tag: _read(root)}


def _read(element: Element) -> object:
    text = element.text or ""
    if not len(element) and not element.attrib:
        return text
    found: dict[str, object] = {f"@{name}": value for name, value in element.attrib.items()}
    found |= {_unescape(child.tag): _read(child) for child in element}
    if text.strip():
        found["$"] = text
    return found


def write_xml(name: str, value: object) -> str:
    """Return an element, or one after the other for a list; nothing for None."""
    match value:
        case None:
            return ""
        case list():
            return "".join([write_xml(name, each) for each in value])
        case Mapping():
            marked = [(key, each) for key, each in value.items() if key[:1] == "@"]
            attributes = "".join([f' {key[1:]}="{_write_text(each)}"' for key, each in marked])
            content = "".join(
                [
                    _write_text(each) if key == "$" and marked else write_xml(_escape(key), each)
                    for key, each in value.items()
                    if key[:1] != "@"
                ]
            )
            return f"<{name}{attributes}>{content}</{name}>"
    return f"<{name}>{_write_text(value)}</{name}>"


def _write_text(value: object) -> str:
    text = str(value)
    if _PLAIN.fullmatch(text):  # as nearly always
        return text
    # Parsers read a carriage return as the end of a line, unless it is escaped.
    return escape(_IMPOSSIBLE.sub("\ufffd", text), {"\r": "&#13;", '"': "&quot;"})


@lru_cache(maxsize=4096)
def _escape(name: str) -> str:
    return _UNFIT.sub(_escape_one, name)


def _escape_one(found: re.Match[str]) -> str:
    character = found[0]
    if character in "_$":
        return "__" if character == "_" else "_-"
    # Java counts characters in units of UTF-16.
    units = character.encode("utf-16-be", "surrogatepass").hex()
    return "".join(f"_.{units[i : i + 4]}" for i in range(0, len(units), 4))


def _unescape(name: str) -> str:
    return _ESCAPED.sub(_unescape_one, name)


def _unescape_one(found: re.Match[str]) -> str:
    escaped = found[0]
    if escaped in {"__", "_-"}:
        return "_" if escaped == "__" else "$"
    return bytes.fromhex(escaped.replace("_.", "")).decode("utf-16-be", "replace")


# Answers are joined from pieces, so that each instance is encoded only once.

Action = Literal["ADDED", "MODIFIED", "DELETED"]
Frame = tuple[bytes, bytes]
"""The bytes before and after a part of an answer."""


# Compared by identity, which is much faster: each of thousands of instances has a dict by form.
@dataclass(frozen=True, slots=True, eq=False)
class Form:
    """How a client reads instances; there are four, in `FORMS`."""

    xml: bool
    compact: bool

    @property
    def content_type(self) -> bytes:
        """The type that the answer's header names."""
        return b"application/xml" if self.xml else b"application/json"

    @property
    def effort(self) -> float:
        """How long it takes to encode an instance, as a multiple of JSON."""
        return 2.0 if self.xml else 1.0

    def encode(self, instance: Instance, action: Action, ended_at: float = 0.0) -> bytes:
        """Return an instance with its last change; an error concerns only this instance."""
        return self.write(show_instance(instance, ended_at), action)

    def write(self, shown: dict[str, Any], action: Action) -> bytes:
        """As `encode`, for the document of an instance, which it changes."""
        shown["actionType"] = action
        if self.compact:
            shown = {name: value for name, value in shown.items() if name in COMPACT}
            shown["lastUpdatedTimestamp"] = int(shown["lastUpdatedTimestamp"])
        if not self.xml:
            return _encode_json(shown)
        if not self.compact:
            shown["overriddenstatus"] = shown.pop("overriddenStatus")
        return write_xml("instance", shown).encode()

    @property
    def comma(self) -> bytes:
        """The bytes between two instances, and between two applications."""
        return b"" if self.xml else b","

    def around_one(self) -> Frame:
        """Return the frame of an answer with a single instance."""
        return (b"", b"") if self.xml else (b'{"instance":', b"}")

    def around_instances(self, name: str) -> Frame:
        """Return the frame of an application's instances."""
        if self.xml:
            return b"<application>%b" % write_xml("name", name).encode(), b"</application>"
        return b'{"name":%b,"instance":[' % _encode_json(name), b"]}"

    def around_application(self) -> Frame:
        """Return the frame of an answer with a single application."""
        return (b"", b"") if self.xml else (b'{"application":', b"}")

    def around_applications(self, version: int, hashcode: str) -> Frame:
        """Return the frame of several applications."""
        values = version, hashcode.encode()
        if self.xml:
            head = b"<versions__delta>%d</versions__delta><apps__hashcode>%b</apps__hashcode>"
            return b"<applications>" + head % values, b"</applications>"
        head = b'{"applications":{"versions__delta":"%d","apps__hashcode":"%b","application":['
        return head % values, b"]}}"

    def document(self, name: str, content: dict[str, Any]) -> bytes:
        """Return a small document without instances."""
        return write_xml(name, content).encode() if self.xml else _encode_json(content)


FORMS = {(xml, compact): Form(xml, compact) for xml in (False, True) for compact in (False, True)}
"""The four forms, by whether they are XML, and whether they are compact."""


def _encode_json(value: object) -> bytes:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"), allow_nan=False).encode()


# Requests


_PARAMETERS = 64
_UNREADABLE = "cannot parse request body"


def read_form(request: Request) -> Form:
    """Return the form that the client requests; the default is XML, as with Eureka."""
    reads_json = b"json" in (request.header(b"accept") or b"").lower()
    is_compact = (request.header(b"x-eureka-accept") or b"").lower() == b"compact"
    return FORMS[not reads_json, is_compact]


def takes_gzip(request: Request) -> bool:
    """Whether the client accepts compressed answers."""
    return b"gzip" in (request.header(b"accept-encoding") or b"").lower()


def read_query(request: Request) -> dict[str, str]:
    """Return the query's parameters; unknown ones are allowed, since clients send some."""
    if not request.query:
        return {}
    try:
        pairs = parse_qsl(request.query, keep_blank_values=True, max_num_fields=_PARAMETERS)
    except ValueError:
        raise HttpError(
            400, f"The query has more than {_PARAMETERS} parameters; send fewer."
        ) from None
    return dict(pairs)


def read_body(request: Request) -> Document:
    """Return the instance in a body of JSON or XML; raise 400 if there is none."""
    body = request.body.lstrip()
    try:
        found = parse_xml(body) if body.startswith(b"<") else json.loads(body)
    except ValueError, RecursionError:
        found = None
    instance = found.get("instance") if isinstance(found, Mapping) else None
    if instance == "":  # an element without content
        return {}
    if not isinstance(instance, Mapping):
        raise HttpError(400, _UNREADABLE, document={"error": _UNREADABLE})
    return instance
