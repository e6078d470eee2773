"""Finds instances by words and filters, for people.

- An instance matches if it has all words, each in any field and in any letter case.
- A word is a part of a field. But `version=2` finds neither `subversion=2` nor `version=20`, and
  `10.0.3.7` finds neither `110.0.3.7` nor `10.0.3.70`.
- `tag:x`, `zone:x` and `member:x` name a whole value, `status:x` its beginning, and `name:x`,
  `id:x`, `address:x` and `meta:x` a part of it.

Each instance becomes one text, once, so that a search is mostly a test for a substring.
"""

import re
from collections import Counter
from collections.abc import Generator, Iterable, Iterator
from functools import lru_cache
from itertools import chain
from typing import NamedTuple

from gossamer.peers.model import Instance, format_address, one_name
from gossamer.peers.model.api import BoundedMap

# In the text of an instance, a value stands between the mark of its field and a line break.
_FIELDS = ("service", "id", "address", "status", "zone", "member", "tag", "meta")
_MARKS = {field: chr(number) for number, field in enumerate(_FIELDS, 1)}
_ANY_MARK = "".join(_MARKS.values())
_CONTROLS = re.compile(f"[{_ANY_MARK}\n]")
_OTHER_FIELDS = {"name": "service", "node": "member", "metadata": "meta"}
_CONSUL_STATUSES = {"passing": "up", "critical": "down"}
_IPV4 = re.compile(r"\d+(\.\d+){3}")
_NUMBER = re.compile(r"[0-9]+")
# The worst first.
_RANKS = {"DOWN": 0, "unverified": 1, "STARTING": 3, "OUT_OF_SERVICE": 4, "warning": 5, "UP": 6}
_RANK_OF_OTHERS = 2
# The work between two pauses, about 3 ms; a test of one word on one instance counts 1.
_SLICE = 10_000
_NEW_ROW = 60
_SERVICE = 30
# The searches whose result a service keeps until it changes; open pages repeat theirs.
_SEARCHES = 32


class Pace:
    """Counts work, and says when other tasks should run."""

    def __init__(self) -> None:
        self._done = 0

    def is_due(self, work: int = _SERVICE) -> bool:
        """Count some work, by default that for one service; return whether a slice is full."""
        self._done += work
        if self._done < _SLICE:
            return False
        self._done = 0
        return True


def _fold(text: str) -> str:
    if not text.isprintable():
        text = _CONTROLS.sub(" ", text)
    return text.lower() if text.isascii() else one_name(text).casefold()


def natural(text: str) -> str:
    """Return a key that puts `web-2` before `web-10`."""
    return _NUMBER.sub(lambda found: found[0].zfill(10), text.casefold())


# For names that many instances share.
_shared_natural = lru_cache(1024)(natural)


def _states(instance: Instance) -> list[str]:
    """Return its status, and last what qualifies it."""
    if instance.status != "UP":
        return [instance.status]
    if not instance.verified:
        return ["UP", "unverified"]
    warns = any(each.status == "warning" for each in instance.checks)
    return ["UP", "warning"] if warns else ["UP"]


def _fields(instance: Instance) -> Iterator[tuple[str, str]]:
    for state in _states(instance):
        yield "status", state
    yield "service", instance.service
    for tag in instance.tags:
        yield "tag", tag
    for key, value in instance.metadata.items():
        yield "meta", f"{key}={value}"
    for host in dict.fromkeys((instance.address, instance.ip or instance.address)):
        for port in (instance.port, *instance.ports.values()):
            yield "address", format_address((host, port)) if port else host
    if instance.zone:
        yield "zone", instance.zone
    yield "member", instance.owner
    yield "id", instance.id


def _line(field: str, value: str) -> str:
    return f"{_MARKS[field]}{_fold(value)}\n"


class Row:
    """An instance with its text, and the keys by which it is sorted."""

    __slots__ = ("address", "age", "id", "instance", "member", "state", "status", "text", "zone")

    def __init__(self, instance: Instance) -> None:
        self.instance = instance
        self.text = "".join([_line(*each) for each in _fields(instance)])
        self.state = _states(instance)[-1]
        self.status = _RANKS.get(self.state, _RANK_OF_OTHERS)
        self.id = natural(instance.id)
        self.address = f"{_shared_natural(instance.address)} {instance.port:05}"
        self.zone = _shared_natural(instance.zone or "")
        self.member = _shared_natural(instance.owner)
        self.age = -instance.registered_at

    @property
    def weight(self) -> int:
        """The weight of the instance."""
        return self.instance.weight


class Service:
    """The rows of one state of a service, by id, and their summary."""

    def __init__(self, name: str, index: int, rows: list[Row]) -> None:
        self.name = name
        self.index = index
        self.rows = rows
        self.key = natural(name)
        self.selected = BoundedMap[Terms, list[Row]](_SEARCHES)
        self.size = sum([len(row.text) + 500 for row in rows])
        self.statuses = Counter([row.instance.status for row in rows])
        self.unverified = [row.state for row in rows].count("unverified")
        self.zones = Counter([row.instance.zone for row in rows if row.instance.zone])
        self.tags = Counter(chain.from_iterable([row.instance.tags for row in rows]))
        sure = self.statuses["UP"] - self.unverified
        lost = self.statuses["DOWN"] + self.unverified
        total = len(rows) or 1
        self.health = (self.statuses["UP"] > 0, -lost / total, sure / total)
        """A key that puts the worst first."""


def read_service(
    name: str, index: int, instances: Iterable[Instance], before: Service | None, pace: Pace
) -> Generator[None, None, Service]:
    """Return a service for searches; instances that have not changed keep their rows."""
    known = {row.instance.id: row for row in before.rows} if before else {}
    rows = []
    for instance in instances:
        row, work = known.get(instance.id), 3
        if row is None or row.instance is not instance:
            row = Row(instance)
            work = _NEW_ROW + len(row.text) // 10
        rows.append(row)
        if pace.is_due(work):
            yield
    rows.sort(key=lambda row: row.id)
    return Service(name, index, rows)


class Term(NamedTuple):
    """One condition: a text has `part`, and also matches `pattern` if there is one."""

    part: str
    pattern: re.Pattern[str] | None = None

    def is_in(self, text: str) -> bool:
        """Whether a text meets the condition."""
        return self.part in text and (self.pattern is None or bool(self.pattern.search(text)))


Terms = tuple[Term, ...]


def whole(field: str, value: str) -> Term:
    """Return the condition that a field has exactly this value, in any letter case."""
    return Term(_line(field, value))


def of_status(value: str) -> Term:
    """Return the condition for a status; `failing` is all but `UP` and verified."""
    value = _fold(value)
    mark = _MARKS["status"]
    if value == "failing":
        return Term(mark, re.compile(f"{mark}(?!up\n|warning\n)"))
    return Term(mark + _CONSUL_STATUSES.get(value, value))


def read_word(word: str) -> Term:
    """Return the condition for a word of a search."""
    word = _fold(word)
    field, colon, value = word.partition(":")
    field = _OTHER_FIELDS.get(field, field)
    if not colon or field not in _MARKS:
        field, value = "", word
    if not value:  # the user is still typing
        return Term("")
    if field == "status":
        return of_status(value)
    if field in {"tag", "zone", "member"}:
        return whole(field, value)
    pattern = re.escape(value)
    is_pair = "=" in value[1:]
    # Each pattern begins with a literal, which is searched ten times as fast.
    if is_pair:
        pattern += rf"(?<![\w.-]{pattern})"
    elif _IPV4.match(value):
        pattern += rf"(?<!\d{pattern})"
    if value[-1].isdigit() and (is_pair or _IPV4.fullmatch(value)):
        pattern += r"(?!\d)"
    if field:
        pattern = f"{_MARKS[field]}.*{pattern}"
    return Term(value, None if pattern == re.escape(value) else re.compile(pattern))


def select(service: Service, terms: Terms, pace: Pace) -> Generator[None, None, list[Row]]:
    """Return the rows that meet all conditions."""
    if (kept := service.selected.get(terms)) is not None:
        return kept
    rows = service.rows
    for part, pattern in terms:
        # Long texts and patterns take longer.
        work = (1 + service.size // (1000 * len(service.rows) or 1)) * (3 if pattern else 1)
        step = max(1, _SLICE // work)
        found: list[Row] = []
        for start in range(0, len(rows), step):
            some = rows[start : start + step]
            fit = [row for row in some if part in row.text]
            found += [row for row in fit if pattern.search(row.text)] if pattern else fit
            if pace.is_due(work * len(some)):
                yield
        rows = found
    service.selected.keep(terms, rows)
    return rows


def explain(row: Row, terms: Iterable[Term]) -> list[tuple[str, str]]:
    """Return for each condition the first field that meets it, with its value."""
    lines = list(zip(_fields(row.instance), row.text.split("\n"), strict=False))
    found = (
        next((field for field, line in lines if term.is_in(f"{line}\n")), None)
        for term in terms
        if term.part
    )
    return [each for each in dict.fromkeys(found) if each]
