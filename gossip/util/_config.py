"""The settings of the protocol, the profiles of memberlist, and the checks of both."""

from dataclasses import fields
from typing import Any, Literal, Self

from ._dataclasses import late_dataclass
from ._formatting import show_value

Profile = Literal["local", "lan", "wan"]

# Differences from the defaults below, which are the profile `lan`.
_PROFILES: dict[str, dict[str, Any]] = {
    "lan": {},
    "wan": {
        "probe_interval": 5.0,
        "probe_timeout": 3.0,
        "gossip_interval": 0.5,
        "gossip_nodes": 4,
        "suspicion_multiplier": 6,
        "settle": 2.0,
        "stream_timeout": 30.0,
    },
    "local": {
        "probe_timeout": 0.2,
        "indirect_probes": 1,
        "gossip_interval": 0.1,
        "suspicion_multiplier": 3,
        "retransmit_multiplier": 2,
    },
}

# Every IPv6 path carries packets of this size (QUIC assumes the same, RFC 9000 section 14).
# Two member updates and a message fit into one, even with the longest names.
PACKET_LEAST = 1200
NAME_LIMIT = 128
ZONE_LIMIT = 64
# Limits for the part of one owner; every other peer has to store it, and refuses a larger one.
PART_RECORDS = 20_000
PART_BYTES = 32 * 1024 * 1024


class SettingError(ValueError):
    """A setting, or a combination of two settings, cannot work; `fields` names them."""

    def __init__(self, field: str, sentence: str, *others: str) -> None:
        super().__init__(sentence)
        self.fields = (field, *others)

    # Pickle, which carries it between processes, would call the class with the sentence alone.
    def __reduce__(self) -> tuple[type["SettingError"], tuple[str, ...], dict[str, Any]]:
        field, *others = self.fields
        return type(self), (field, str(self), *others), vars(self)


@late_dataclass(frozen=True, slots=True, kw_only=True)
class GossipConfig:
    """One peer's protocol settings; times are in seconds.

    The switches (true or false) are for experiments: they turn off what Lifeguard adds to SWIM, and
    what Gossamer adds to both.
    """

    name: str
    """The peer's identity in the mesh, together with its epoch."""
    cluster: str = "default"
    """Peers ignore datagrams of other clusters."""
    zone: str = ""
    """A label for the place where the peer runs; most gossip stays inside it."""

    probe_interval: float = 1.0
    """Time between two probes, and the deadline of each probe."""
    probe_timeout: float = 0.5
    """Time for a direct answer, before the prober asks relays."""
    probe_schedule: bool = True
    """Whether peers share a schedule that probes each member once a period, mostly from its own
    zone; if not, each peer probes all members in its own random order."""
    indirect_probes: int = 3
    """Number of relays that a prober asks."""
    nack_share: float = 0.8
    """Share of its time after which a relay without an answer sends a nack (Lifeguard: 80 %)."""
    nacks: bool = True
    """Whether relays send nacks; without them, each failed probe counts against local health."""
    stream_probes: bool = True
    """Whether a prober also tries a stream if the target does not answer datagrams."""
    path_tests: bool = True
    """Whether peers test the paths between them, over UDP and TCP, and with large packets."""
    evidence: bool = True
    """Whether a member is declared dead at once if its host reports that the process is gone."""
    tell_suspects: bool = True
    """Whether pings and acks to a suspect include the suspicion (Lifeguard's buddy system)."""
    witnesses: bool = True
    """Whether some of the peers that receive a suspicion probe the suspect next, out of turn, and
    whether peers that miss several members probe others at once."""
    suspicion_multiplier: int = 4
    """Shortest time between suspicion and death, in units of log10(n) probe intervals."""
    suspicion_max_multiplier: int = 6
    """Longest such time, in units of the shortest; 1 ignores confirmations."""
    awareness_limit: int = 8
    """Largest factor by which poor local health stretches interval and timeout; 1 disables it."""
    isolation_limit: float = 30.0
    """An isolated peer accuses members again after this time; 0 disables isolation."""
    stop_guard: bool = True
    """Whether a peer that was suspended drops its probes and gives its suspects more time."""

    gossip_interval: float = 0.2
    """Time between two gossip rounds, which send the pending rumors."""
    gossip_nodes: int = 3
    """Number of members to which each round sends."""
    gather: float = 0.005
    """Updates that arrive within this time of the last one are sent together."""
    eager: bool = True
    """Whether updates are sent along their tree at once; if not, they wait for rounds or probes."""
    rounds: bool = True
    """Whether rounds send rumors; if not, only the datagrams of probes carry them."""
    retransmit_multiplier: int = 4
    """How often a peer sends a membership rumor, in units of ceil(log10(n + 1))."""
    registry_multiplier: int = 1
    """The same for registry rumors, without the first sends, and rounded up to whole rounds."""
    tree_arity: int = 3
    """Number of children of a peer in a rumor's tree."""

    settle: float = 0.5
    """Anti-entropy syncs when digests differ and its own has not changed for this time."""
    stream_timeout: float = 10.0
    """A sync ends if its stream makes no progress for this time."""
    stream_rate: int = 256 * 1024
    """Bytes per second. A sync keeps its slot for `stream_timeout`, and for the time that its data
    takes at this rate; then it goes on without a slot. With peers before 0.9.0, which report no
    progress, a sender also waits this long."""
    stream_extension: float = 180.0
    """Upper limit for that additional time."""
    inbound_exchanges: int = 3
    """Exchanges served at the same time; further peers are asked to come back later. A host may
    take at most as many places as are free, so one host cannot take all. Short fetches of recent
    changes have four more places."""
    exchange_items: int = 100_000
    """Members, heads and entries that one side may send in one exchange."""
    host_items: int = 200_000
    """The same for all exchanges that one host began within ten seconds; after that it is asked to
    come back later."""
    sender_datagrams: int = 500
    """Datagrams per second that are read for one account; a storm of 1,000 peers causes about
    sixty. Each living member has an account; all other senders of a host share one."""
    sender_updates: int = 3000
    """Updates per second that are read for one account; known updates do not count."""
    senders: int = 4096
    """Accounts with a counter of their own in each second; all others share one counter."""

    bootstrap_wait: float = 10.0
    """After this time, a peer whose seeds lead to no other peer begins a mesh."""
    leave_timeout: float = 1.0
    """Time for other peers to acknowledge a departure."""
    drain: float = 0.1
    """Time for which a peer still answers after it left."""

    dead_for: float = 24 * 3600.0
    """How long peers keep pinging a dead member."""
    left_for: float = 60.0
    """How long a member that left is listed."""
    part_for: float = 3600.0
    """How long the records of a dead owner are stored."""
    tombstone_for: float = 48 * 3600.0
    """How long the last epoch of a forgotten name is stored."""

    packet_limit: int = 1400
    """Bytes of one datagram after sealing."""
    hearsay_members: int = 8
    """Number of members that are listed before this peer received anything from them; one more is
    allowed for every four verified members. Further ones are pinged first."""
    member_limit: int = 20_000
    """Limit for members, and also for owners."""
    store_bytes: int = 512 * 1024 * 1024
    """Bytes of all other owners' records together. Stored records stay; the peer retries from time
    to time to store those that found no room."""
    part_records: int = PART_RECORDS
    """Number of records in this peer's own part."""
    part_bytes: int = PART_BYTES
    """Bytes of all records in this peer's own part."""
    queue_limit: int = 2048
    """Pending rumors of one class."""

    @classmethod
    def profile(cls, profile: Profile = "lan", **changes: Any) -> Self:
        """Return the settings of a named profile, with some changes."""
        if profile not in _PROFILES:
            raise SettingError(
                "profile", f"profile {show_value(profile)} is unknown: choose local, lan or wan"
            )
        return cls(**{**_PROFILES[profile], **changes})

    def __post_init__(self) -> None:
        for label, value, limit in (
            ("name", self.name, NAME_LIMIT),
            ("cluster", self.cluster, NAME_LIMIT),
            ("zone", self.zone, ZONE_LIMIT),
        ):
            check_name(label, value, limit, empty=label == "zone")
        for field in fields(self):
            value = getattr(self, field.name)
            if field.type in ("float", float, "int", int):
                self._check_number(field.name, value, whole=field.type in ("int", int))
            elif field.type in ("bool", bool) and type(value) is not bool:
                raise SettingError(
                    field.name, f"{field.name} must be true or false, not {show_value(value)}"
                )
        self._check_together()

    @staticmethod
    def _check_number(label: str, value: object, *, whole: bool) -> None:
        allowed = (int,) if whole else (int, float)
        if type(value) not in allowed:
            kind = "a whole number" if whole else "a number of seconds"
            raise SettingError(label, f"{label} must be {kind}, not {show_value(value)}")
        assert isinstance(value, int | float)
        if not 0 <= value < 10**9:  # also refuses NaN
            raise SettingError(
                label, f"{label} must be from 0 to 1,000,000,000, not {show_value(value)}"
            )

    def _check_together(self) -> None:
        for label in (
            "probe_interval", "probe_timeout", "gossip_interval", "gossip_nodes",
            "suspicion_multiplier", "suspicion_max_multiplier", "awareness_limit",
            "retransmit_multiplier", "registry_multiplier", "tree_arity", "stream_timeout",
            "inbound_exchanges", "leave_timeout", "member_limit", "queue_limit", "stream_rate",
            "exchange_items", "host_items", "sender_datagrams", "sender_updates", "senders",
            "store_bytes", "part_records", "part_bytes",
        ):  # fmt: skip
            if getattr(self, label) <= 0:
                raise SettingError(label, f"{label} must be greater than 0")
        for label, most in (("part_records", PART_RECORDS), ("part_bytes", PART_BYTES)):
            if getattr(self, label) > most:
                raise SettingError(label, f"{label} must be at most {most}")
        for smaller, larger in (
            ("probe_timeout", "probe_interval"),
            ("gather", "gossip_interval"),
            ("part_for", "tombstone_for"),
        ):
            if getattr(self, smaller) >= getattr(self, larger):
                raise SettingError(
                    smaller,
                    f"{smaller} ({getattr(self, smaller)}) must be smaller than "
                    f"{larger} ({getattr(self, larger)})",
                    larger,
                )
        if not 0 < self.nack_share < 1:
            raise SettingError("nack_share", "nack_share must lie between 0 and 1")
        if not PACKET_LEAST <= self.packet_limit <= 1400:
            raise SettingError(
                "packet_limit", f"packet_limit must be from {PACKET_LEAST} to 1400 bytes"
            )


def check_name(label: str, value: object, limit: int, *, empty: bool = False) -> None:
    """Raise `SettingError` unless `value` is a printable name of at most `limit` bytes in UTF-8."""
    if type(value) is not str:
        raise SettingError(label, f"{label} must be a text, not {show_value(value)}")
    if not value and not empty:
        raise SettingError(label, f"{label} must not be empty")
    if not value.isprintable():
        raise SettingError(label, f"{label} must not contain control characters")
    if len(value.encode()) > limit:
        raise SettingError(label, f"{label} must have at most {limit} bytes")
