"""Parses the target, the query and the JSON body of a request.

The path of a target (RFC 9112, section 3.2) is split first and decoded afterwards, so that %2F
stays inside its segment. Empty segments are kept: the mount decides whether `//` means `/`.
"""

import json
from collections import Counter
from collections.abc import Mapping, Sequence
from functools import lru_cache
from json import JSONDecodeError
from math import isfinite
from urllib.parse import parse_qsl, unquote

from ._messages import HttpError, Query, Request, shorten

# No route has more than a handful of query parameters.
QUERY_PARAMETERS = 32
# A full batch of instances with all tags and metadata has 10,000; this many take 15 ms.
JSON_VALUES = 20_000
_FLAGS = {"": True, "true": True, "1": True, "false": False, "0": False}


# Clients repeat the same few targets; long ones are not worth the memory.
CACHED_TARGETS = 1024
CACHED_TARGET_BYTES = 256


def parse_target(target: bytes) -> tuple[tuple[str, ...], str]:
    """Return decoded path segments and the raw query; raise 400 for a malformed target."""
    return _split_target(target) if len(target) > CACHED_TARGET_BYTES else _split_cached(target)


def _split_target(target: bytes) -> tuple[tuple[str, ...], str]:
    # h11 accepts only printable ASCII.
    path, _, query = target.decode("ascii").partition("?")
    if not path.startswith("/"):
        path = _path_of_absolute(path)
    # Clients must not send fragments, so `#` is a mistake.
    if "#" in path or "#" in query:
        raise HttpError(400, "The request target has a '#'; write it as %23.")
    return tuple(_decode(segment) for segment in path[1:].split("/")), query


_split_cached = lru_cache(maxsize=CACHED_TARGETS)(_split_target)


def _path_of_absolute(target: str) -> str:
    scheme, separator, rest = target.partition("://")
    if not separator or scheme.lower() not in {"http", "https"}:
        raise HttpError(400, "The request target is not a path; begin it with '/'.")
    _, slash, path = rest.partition("/")
    return slash + path if slash else "/"


def guess_segments(opening: bytes) -> tuple[str, ...]:
    """Return the path's segments, as far as the first bytes of a request contain them.

    It never raises, since refused requests may be incomplete, or not even HTTP.
    """
    line = opening.lstrip(b"\r\n").partition(b"\r\n")[0].split(b" ")
    if len(line) < 2 or not line[1].startswith(b"/"):
        return ()
    path = line[1].partition(b"?")[0].decode("latin-1")
    return tuple(unquote(segment, errors="replace") for segment in path[1:].split("/"))


def _decode(segment: str) -> str:
    if "%" not in segment:
        return segment
    try:
        return unquote(segment, errors="strict")
    except UnicodeDecodeError:
        raise HttpError(400, "The path is not UTF-8; percent-encode it as UTF-8.") from None


def _pairs(query: str) -> Sequence[tuple[str, str]]:
    return parse_qsl(
        query, keep_blank_values=True, errors="strict", max_num_fields=QUERY_PARAMETERS
    )


_split_query = lru_cache(maxsize=CACHED_TARGETS)(_pairs)


def parse_query(query: str, known: tuple[str, ...], *, repeated: tuple[str, ...] = ()) -> Query:
    """Return the query's parameters; raise 400, by name, for one that is unknown or repeated.

    A known name that ends with a dot covers all names that begin with it: `meta.` for `meta.team`.
    Names in `repeated` are known as well, and may occur any number of times.
    """
    found = Query()
    if not query:
        return found
    try:
        pairs = _split_query(query) if len(query) <= CACHED_TARGET_BYTES else _pairs(query)
    except UnicodeDecodeError:
        raise HttpError(400, "The query is not UTF-8; percent-encode it as UTF-8.") from None
    except ValueError:
        raise HttpError(
            400, f"The query has more than {QUERY_PARAMETERS} parameters; send fewer."
        ) from None
    for name, value in pairs:
        if name in repeated:
            found.add(name, value)
        elif name not in known and not name.startswith(_prefixes(known)):
            every = [f"{each}KEY" if each[-1] == "." else each for each in (*known, *repeated)]
            expected = ", ".join(every) if every else "none"
            field = shorten(name)
            raise HttpError(400, f"There is no parameter {field!r}; allowed: {expected}.", field)
        elif name in found:
            field = shorten(name)
            raise HttpError(400, f"The parameter {field} is given twice; give it once.", field)
        else:
            found[name] = value
    return found


def _prefixes(names: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(name for name in names if name.endswith("."))


def read_flag(query: Query, name: str) -> bool:
    """Return the value of a parameter that is true or false; raise 400 if it is neither."""
    flag = _FLAGS.get(query.get(name, "0").lower())
    if flag is None:
        raise HttpError(400, f"{name} must be true or false.", name)
    return flag


# JSON bodies are parsed strictly: Python's parser accepts some input that must be a mistake.


# The most allowed fields that an error names.
_LISTED_FIELDS = 24


def read_object(request: Request, known: tuple[str, ...]) -> dict[str, object]:
    """Return the fields of a body that is one JSON object; an empty body has none.

    Raises 400 that names an unknown or repeated field.
    It does not check the values; the caller does.
    """
    if not request.body:
        return {}
    found = parse_json(request.body)
    if not isinstance(found, dict):
        raise HttpError(400, "The body must be one JSON object, in braces.")
    for name in found:
        if name not in known:
            listed = (*known[:_LISTED_FIELDS], "…") if len(known) > _LISTED_FIELDS else known
            expected = ", ".join(listed) or "none"
            field = shorten(name)
            raise HttpError(400, f"There is no field {field!r}; allowed: {expected}.", field)
    return found


def parse_json(body: bytes) -> object:
    """Return the value in a body; raises 400, or 413 for more than `JSON_VALUES` values."""
    if len(body) > 2 * JSON_VALUES and _has_too_many_values(body):
        raise HttpError(413, f"The body has more than {JSON_VALUES} values; send fewer.", "values")
    try:
        # Notepad begins files with a byte order mark, which RFC 8259 lets parsers ignore.
        return _DECODER.decode(body.decode().removeprefix("\ufeff"))
    except UnicodeDecodeError:
        raise HttpError(400, "The body is not UTF-8; encode it as UTF-8.") from None
    except RecursionError:
        raise HttpError(400, "The body is nested too deeply; no field needs that.") from None
    except JSONDecodeError as error:
        raise HttpError(
            400, f"The body is not JSON: {error.msg} at line {error.lineno}, column {error.colno}."
        ) from None
    except ValueError:
        # Python refuses whole numbers with thousands of digits.
        raise HttpError(
            400, "The body has a number that is too long; no field needs that."
        ) from None


def _has_too_many_values(body: bytes) -> bool:
    """Count values without making them; long texts cost little, whatever they contain."""
    plain = body.replace(b"\\\\", b"").replace(b'\\"', b"")
    if plain.count(b'"') > 4 * JSON_VALUES:
        return True
    # Without escaped quotes, every second piece between quotes is outside of all texts.
    outside = b"".join(plain.split(b'"')[::2])
    # Brackets that are never closed are bad JSON, on which the parser soon fails.
    return sum(map(outside.count, (b",", b"]", b"}"))) > JSON_VALUES


def _once_each(pairs: list[tuple[str, object]]) -> Mapping[str, object]:
    found = dict(pairs)
    if len(found) < len(pairs):
        twice = shorten(Counter(name for name, _ in pairs).most_common(1)[0][0])
        raise HttpError(400, f"The field {twice!r} is given twice; give it once.", twice)
    return found


def _refuse_constant(name: str) -> object:
    raise HttpError(400, f"The body has {name}, which is not JSON; use a number.")


def _finite(digits: str) -> float:
    number = float(digits)
    if not isfinite(number):
        raise HttpError(400, "The body has a number that is too large; use a smaller one.")
    return number


_DECODER = json.JSONDecoder(
    object_pairs_hook=_once_each, parse_constant=_refuse_constant, parse_float=_finite
)
