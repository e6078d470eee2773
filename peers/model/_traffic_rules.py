"""The traffic rules of a service: settings in the key-value store that its callers follow.

`failover` has a key of its own, where the disks and exports of users have it.
"""

import json
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache
from typing import Any, Self

from gossamer.gossip import late_dataclass, show_value
from gossamer.peers.inputs import BadText, decode_text, read_duration

from ._errors import BadInput
from ._instance import Instance
from ._limits import TAG_LENGTH
from ._region_names import check_region
from ._toml import parse_toml
from ._validation import check_seconds, check_text

TRAFFIC_KEYS = "gossamer/traffic/"
"""The keys with the rules: each ends with the full name of a service."""
FAILOVER_KEYS = "gossamer/failover/"
"""The same for the rule `failover`."""
RULE_KEYS = (TRAFFIC_KEYS, FAILOVER_KEYS)
NEAREST = ("nearest",)
"""The rule `failover` that takes all regions, by their round trips."""
UNDONE = "none"
"""The value of a service whose rules were undone; it also stands for a single rule that ends."""
_BYTES_MOST = 4096
_RETRIES_MOST = 10
_REGIONS_MOST = 32
_EXAMPLES = {"canary": 'canary = "v2 5%"', "failover": 'failover = "nearest"'}
# A line that sets something, in TOML or with a colon by mistake, also in a comment.
_SETTING = r"(?m)^[ \t#]*(\w{1,16})[ \t]*[=:]"
_TIMEOUT_LEAST, _TIMEOUT_MOST = 0.001, 24 * 3600.0


@late_dataclass(frozen=True, slots=True)
class Canary:
    """A version of a service that gets a share of its requests."""

    version: str
    percent: float

    def has(self, instance: Instance) -> bool:
        """Whether an instance is of this version, by a tag or by `version` in its metadata."""
        return self.version in instance.tags or instance.metadata.get("version") == self.version

    def __str__(self) -> str:
        return f"{self.version} {self.percent:g}%"

    @classmethod
    def read(cls, value: object) -> Self:
        """Read a text such as `v2 5%`; raises `BadInput`."""
        text = value.strip() if isinstance(value, str) else ""
        version, _, share = text.removesuffix("%").strip().rpartition(" ")
        try:
            percent = float(share)
        except ValueError:
            percent = -1.0
        # Elsewhere, 0.05 means 5 %.
        is_unclear = 0 < percent < 1 and text[-1:] != "%"
        if not version.strip() or not 0 <= percent <= 100 or is_unclear:
            raise BadInput(
                "canary",
                "canary must be a version and its share of the requests, from 0% to 100%, as in"
                f" 'v2 5%', not {show_value(value)}",
            )
        return cls(check_text("canary", version.strip(), TAG_LENGTH), round(percent, 2))


@late_dataclass(frozen=True, slots=True)
class Traffic:
    """The traffic rules of a service; each is None if its callers decide themselves."""

    timeout: float | None = None
    """Seconds until a request fails, with all its retries."""
    retries: int | None = None
    """How many times a failed request is retried on another instance."""
    canary: Canary | None = None
    """A version that gets a share of the requests."""
    failover: tuple[str, ...] | None = None
    """The regions that serve while the local one has no instance `UP`, or `("nearest",)`."""

    def __bool__(self) -> bool:
        return self != _NO_RULES

    @classmethod
    def read(cls, value: bytes, *, strictly: bool = False, key: str | None = None) -> Self:
        """Parse rules, or only those that belong in a `key`; raises `BadInput`.

        Unknown settings are ignored, since a later version may have more, or refused `strictly`.
        """
        names = _rules_of(key)
        settings = _read_settings(value, _EXAMPLES[names[-1] if key else "canary"])
        if strictly and (unknown := settings.keys() - set(names)):
            name = min(unknown)
            why = f"there is no traffic rule {show_value(name)}; expected one of {', '.join(names)}"
            if key is not None and name in _READERS:
                right = FAILOVER_KEYS if name == "failover" else TRAFFIC_KEYS
                why = f"the rule {name} belongs in the key {right}{ruled_service(key)}"
            raise BadInput("value", why)
        return cls(**{name: _READERS[name](settings[name]) for name in names if name in settings})

    def change(self, settings: Mapping[str, object]) -> Self:
        """Return the rules with changes applied; `none` removes a rule. Raises `BadInput`."""
        return replace(
            self,
            **{
                name: None if value == UNDONE else _READERS[name](value)
                for name, value in settings.items()
            },
        )

    def __str__(self) -> str:
        """Return the text that `read` reads."""
        found = {
            "timeout": None if self.timeout is None else f"{self.timeout:g}s",
            "retries": self.retries,
            "canary": None if self.canary is None else str(self.canary),
            "failover": self.failover and ",".join(self.failover),
        }
        lines = [
            f"{name} = {json.dumps(each)}\n" for name, each in found.items() if each is not None
        ]
        return "".join(lines) or UNDONE


_NO_RULES = Traffic()


def ruled_service(key: str) -> str:
    """Return the service whose rules a key under `RULE_KEYS` has."""
    return key.removeprefix(FAILOVER_KEYS if key.startswith(FAILOVER_KEYS) else TRAFFIC_KEYS)


def default_for(service: str) -> str:
    """Return the name whose failover rule a service without its own has: `*` in its namespace."""
    return service[: service.rfind("/") + 1] + "*"


def _rules_of(key: str | None) -> tuple[str, ...]:
    if key is None:
        return tuple(_READERS)
    return ("failover",) if key.startswith(FAILOVER_KEYS) else ("timeout", "retries", "canary")


def holds_rules(key: str, value: bytes) -> bool:
    """Whether a key has traffic rules and nothing else; users may have other values there."""
    if not key.startswith(RULE_KEYS) or len(value) > _BYTES_MOST:
        return False
    return _are_rules(value, FAILOVER_KEYS if key.startswith(FAILOVER_KEYS) else TRAFFIC_KEYS)


# Lists ask for each key, and most services have the same rules.
@lru_cache(maxsize=256)
def _are_rules(value: bytes, prefix: str) -> bool:
    try:
        rules = Traffic.read(value, strictly=True, key=prefix)
    except BadInput:
        return False
    text = value.strip().strip(b"\"'").lower()
    # Stored rules can be empty if they were undone; `failover` never is.
    return bool(rules) or text == UNDONE.encode() or (not text and prefix == TRAFFIC_KEYS)


def means_rules(value: bytes, key: str = TRAFFIC_KEYS) -> bool:
    """Whether a value under `RULE_KEYS` has rules, or was meant to; else it is a user's own.

    Programs could keep any value there before these keys had a meaning.
    """
    from difflib import get_close_matches

    with suppress(BadInput):
        if Traffic.read(value, key=key) or holds_rules(key, value):
            return True
    try:
        names = re.findall(_SETTING, decode_text(value[:_BYTES_MOST]).lower())
    except BadText:
        return False
    return any(get_close_matches(name, _rules_of(key), cutoff=0.8) for name in names[:32])


def _read_settings(value: bytes, example: str) -> Mapping[str, Any]:
    if len(value) > _BYTES_MOST:
        raise BadInput("value", f"traffic rules have at most {_BYTES_MOST} bytes")
    try:
        text = decode_text(value)
        if text.strip().strip("\"'").lower() in {"", UNDONE}:
            return {}
        found = parse_toml(text)
    except BadText as error:
        raise BadInput(
            "value", f"the value {error}: write traffic rules as in '{example}', or 'none'"
        ) from None
    return {name.lower(): each for name, each in found.items()}


def _read_timeout(value: object) -> float:
    seconds = read_duration(value)
    if isinstance(seconds, str):
        raise BadInput(
            "timeout", f"timeout must be a time such as 2s or 500ms, not {show_value(value)}"
        )
    return check_seconds("timeout", seconds, _TIMEOUT_LEAST, _TIMEOUT_MOST) / 1000


def _read_retries(value: object) -> int:
    if isinstance(value, str) and value.isascii() and value.isdecimal() and len(value) < 3:
        value = int(value)
    if type(value) is not int or not 0 <= value <= _RETRIES_MOST:
        raise BadInput(
            "retries",
            f"retries must be an integer from 0 to {_RETRIES_MOST}, not {show_value(value)}",
        )
    return value


def _read_failover(value: object) -> tuple[str, ...]:
    given = value.lower().replace(",", " ").split() if isinstance(value, str) else value
    with suppress(BadInput):
        if isinstance(given, list | tuple) and 0 < len(given) <= _REGIONS_MOST:
            names = tuple(dict.fromkeys(map(check_region, given)))
            if names == NEAREST or {*NEAREST, UNDONE}.isdisjoint(names):
                return names
    raise BadInput(
        "failover",
        f"failover must be 'nearest', or at most {_REGIONS_MOST} regions in their order, as in"
        f" 'us,ap', not {show_value(value)}",
    )


_READERS: Mapping[str, Callable[[object], Any]] = {
    "timeout": _read_timeout,
    "retries": _read_retries,
    "canary": Canary.read,
    "failover": _read_failover,
}


def clean_rules(value: bytes, key: str = TRAFFIC_KEYS) -> bytes:
    """Return the value of a key with traffic rules; raises `BadInput` for anything else.

    It drops a byte order mark, since people read the value as it is.
    """
    Traffic.read(value, strictly=True, key=key)
    text = decode_text(value)
    # An empty value comes from a slip, such as a variable that is not set.
    if not text.strip().strip("\"'"):
        raise BadInput(
            "value", f"the value has no traffic rule: to undo all rules, write '{UNDONE}'"
        )
    return text.encode()
