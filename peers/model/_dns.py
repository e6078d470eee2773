"""The settings of the name server."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import field, fields
from typing import cast

from gossamer.gossip import Address, late_dataclass, show_value
from gossamer.peers.inputs import read_duration

from ._errors import ConfigError
from ._validation import one_name

# A day. Clients that may cache for longer can use a hosts file instead.
_TTL_MOST = 86_400
# Leaves room for a service, a tag and a zone in the 255 bytes of a name.
_DOMAIN_LENGTH = 100
_LABEL = re.compile(r"(?!-)[a-z0-9_-]{1,63}(?<!-)", re.ASCII)
_RECURSORS = 8


@late_dataclass(frozen=True, slots=True, kw_only=True)
class DnsConfig:
    """Settings of a peer's name server."""

    domain: str = "gossamer"
    """The domain of all names, as in `orders.service.gossamer`."""

    recursors: Sequence[Address] = ()
    """Name servers that answer queries for other domains; without any, these are refused."""

    consul: bool = True
    """Also serve all names under `consul`."""

    ttl: int = 0
    """TTL of responses, in seconds."""

    ttls: Mapping[str, int] = field(default_factory=dict, hash=False)
    """TTLs by service name."""

    truncate: bool = True
    """Mark partial UDP responses as truncated. Clients then retry over TCP, but HAProxy ignores
    them."""

    scale_weights: bool = True
    """Multiply SRV weights by up to 256, since HAProxy divides by 256."""

    own_zone: int = 2
    """Return only the local zone if it has this many instances `UP`; 0 disables it."""

    allowance: int = 65_536
    """Amplification limit: UDP bytes per second beyond twice the query size, until a client has
    used TCP."""

    @property
    def domains(self) -> tuple[str, ...]:
        """The domains that the server answers for."""
        return tuple(dict.fromkeys((self.domain, "consul") if self.consul else (self.domain,)))

    def __post_init__(self) -> None:
        labels = self.domain.split(".") if type(self.domain) is str else []
        if not all(map(_LABEL.fullmatch, labels or ["."])) or len(self.domain) > _DOMAIN_LENGTH:
            raise ConfigError(
                "dns_domain",
                f"dns_domain must be a name in lower case, such as gossamer, not"
                f" {show_value(self.domain)}",
            )
        if len(self.recursors) > _RECURSORS:
            raise ConfigError(
                "dns_recursor", f"dns_recursor must name at most {_RECURSORS} servers; give fewer"
            )
        for each in fields(self):
            value = getattr(self, each.name)
            if each.type is bool and type(value) is not bool:
                raise ConfigError(
                    each.name, f"{each.name} must be true or false, not {show_value(value)}"
                )
            if each.type is int and each.name != "ttl":
                _check_count(each.name, value)
        object.__setattr__(self, "ttl", _read_ttl("ttl", self.ttl))
        if not isinstance(self.ttls, Mapping):
            raise ConfigError(
                "ttls", f"ttls must be a table of seconds, not {show_value(self.ttls)}"
            )
        ttls = {
            one_name(service): _read_ttl(f"ttls.{service}", ttl)
            for service, ttl in self.ttls.items()
        }
        object.__setattr__(self, "ttls", ttls)


def _read_ttl(name: str, value: object) -> int:
    """Return the whole seconds of a duration, which may have a unit."""
    seconds = read_duration(value)
    if isinstance(seconds, float) and seconds.is_integer():
        seconds = int(seconds)
    _check_count(name, seconds, _TTL_MOST)
    return cast(int, seconds)


def _check_count(name: str, value: object, most: int | None = None) -> None:
    if type(value) is not int or value < 0 or (most is not None and value > most):
        limit = ", 0 or more" if most is None else f" from 0 to {most}"
        raise ConfigError(name, f"{name} must be an integer{limit}, not {show_value(value)}")
