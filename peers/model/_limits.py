"""The registry's named limits, each with its reason, and its settings."""

from dataclasses import fields

from gossamer.gossip import KEY_LIMIT, PART_RECORDS, ZONE_LIMIT, late_dataclass, show_value

from ._errors import ConfigError

# Nacos has names of 512 characters in groups of 128, with `@@` between them.
SERVICE_LENGTH = 642
# The default id has the service, the port, and a host, which may have 253 characters.
ID_LENGTH = 1024
# Nacos' namespaces are UUIDs, or words of its users; a label of DNS has 63 bytes.
NAMESPACE_LENGTH = 63
# The names of the instance with which a key ends; peers of all versions check this.
KEY_BYTES = KEY_LIMIT
# A host name by RFC 1035, section 2.3.4, written as text.
ADDRESS_LENGTH = 253
# Routers read their rules from Consul's tags, and Dubbo lists all methods in one value. Nacos
# allows any pairs of 1,024 characters in all.
TAG_COUNT = 1024
TAG_LENGTH = 1024
METADATA_PAIRS = 1024
METADATA_KEY_LENGTH = 1024
METADATA_VALUE_LENGTH = 32 * 1024
ZONE_LENGTH = ZONE_LIMIT
# Kubernetes and DNS-SD have names of 15 characters; a label of DNS has 63.
PORT_COUNT = 16
PORT_NAME_LENGTH = 63
# The longest of the schemes that IANA lists has 36 characters.
SCHEME_LENGTH = 40
REASON_LENGTH = 256
BY_LENGTH = 128
# As in DNS SRV (RFC 2782), whose answers carry the weight in 16 bits.
WEIGHT_MOST = 65_535
# Heartbeats could not keep up with less than a second; more than a week would detect no failure.
TTL_LEAST = 1.0
TTL_MOST = 7 * 86_400.0
# No service needs longer to finish its requests.
GRACE_MOST = 3600.0
# Seconds in which instances may still register again at a peer that has restarted alone. Until
# then, xDS and the gateways do not take a service's last instances away from their clients.
RESTART_GRACE = 60.0
# An override that should last longer can be set without an end.
EXPIRES_MOST = 366 * 86_400.0
MAX_RESTART_GRACE = 900.0
# Consul's metadata may have 41 KiB. Replication takes 64 KiB, and a registered instance may still
# get an override and the outputs of its checks.
RECORD_BYTES = 56 * 1024
# An override may add this much to a record at the limit: a reason and an author with four bytes
# per character, and the numbers.
OVERRIDE_BYTES = 2 * 1024
# The tail of a record, which later versions write and this version passes on unread.
TAIL_BYTES = 2 * 1024
# A word such as `kubernetes`.
SOURCE_LENGTH = 64
# A line or two of a health check, which travels with each change of it.
OUTPUT_BYTES = 256
# The states of all checks of an instance travel in its tail.
CHECK_COUNT = 64
CHECK_NAME_LENGTH = 64
# It has the notes of Consul's checks and its long tags; `RECORD_BYTES` limits it with all others.
FOREIGN_BYTES = 48 * 1024
# The key of a record contains the key of the store and a stamp.
KV_KEY_BYTES = 512
# Keys that are written together; each peer shows all of them, or none.
KV_BATCH = 64
# Half of the largest frame between peers.
KV_VALUE_BYTES = 512 * 1024
# Unix milliseconds until the year 2527. Above it there is room for stamps that must be higher than
# an accepted one.
MOMENT_MOST = (1 << 44) - 1

# Frozen: the limits before version 0.6.0. Beyond one, an instance is large: see records/_large.py.
SMALL_SERVICE_LENGTH = 128
SMALL_ID_LENGTH = 256
SMALL_TAG_COUNT = 32
SMALL_TAG_LENGTH = 128
SMALL_METADATA_PAIRS = 64
SMALL_METADATA_KEY_LENGTH = 128
SMALL_METADATA_VALUE_LENGTH = 1024
SMALL_CHECK_COUNT = 8
SMALL_FOREIGN_BYTES = 1536
SMALL_RECORD_BYTES = 8 * 1024


@late_dataclass(frozen=True, slots=True, kw_only=True)
class RegistryConfig:
    """Settings of the registry; times in seconds."""

    instances: int = 10_000
    """Maximum instances at this peer. It also cannot exceed 20,000 records or 32 MiB, including
    remote operations."""

    overrides: int = 4_096
    """Maximum remote operations (overrides, removals and reports for other peers' instances); the
    oldest is dropped."""

    owners_per_instance: int = 32
    """Other owners considered per instance, live ones first; the rest are on standby."""

    writers_per_instance: int = 32
    """Latest remote removals, and overrides or reports, that apply per instance; the rest are on
    standby."""

    override_kept_for: float = 48 * 3600.0
    """How long a remote operation outlives the instance's owner."""

    kv_value_bytes: int = KV_VALUE_BYTES
    """Maximum size of a KV value."""

    kv_bytes: int = 64 * 1024 * 1024
    """KV store size, including history, above which writes are rejected."""

    preserve_window: float = 60.0
    """Peers that vanish within this time count as one loss."""

    preserve_share: float = 0.3
    """Fraction of live peers whose loss counts as a network fault."""

    preserve_for: float = 900.0
    """How long their instances are preserved."""

    preserve_settle: float = 10.0
    """How long enough of them must be back before the rest are dropped."""

    durable: bool = False
    """Respond to a change of any kind only when the disk has synced it."""

    replicas: int = 0
    """Peers outside this web server that must have any change before its response."""

    def __post_init__(self) -> None:
        for field in fields(self):
            value = getattr(self, field.name)
            if field.type is bool:
                if type(value) is not bool:
                    raise ConfigError(
                        field.name, f"{field.name} must be true or false, not {show_value(value)}"
                    )
            elif field.type is int:
                _check_count(field.name, value, least=0 if field.name == "replicas" else 1)
            elif type(value) not in (int, float) or not 0 <= value < float("inf"):
                raise ConfigError(
                    field.name, f"{field.name} must be a number, 0 or more, not {show_value(value)}"
                )
        for name in ("instances", "overrides"):
            if getattr(self, name) > PART_RECORDS:
                raise ConfigError(
                    name,
                    f"{name} must be at most {PART_RECORDS}, the records that one peer may own:"
                    " use more peers",
                )
        if self.kv_value_bytes > KV_VALUE_BYTES:
            raise ConfigError(
                "kv_value_bytes",
                f"kv_value_bytes must be at most {KV_VALUE_BYTES}, which all peers accept",
            )
        if not 0 < self.preserve_share <= 1:
            raise ConfigError("preserve_share", "preserve_share must be above 0 and at most 1")


def _check_count(name: str, value: object, least: int) -> None:
    if type(value) is not int:
        raise ConfigError(name, f"{name} must be an integer, not {show_value(value)}")
    if value < least:
        raise ConfigError(name, f"{name} must be at least {least}, not {show_value(value)}")
