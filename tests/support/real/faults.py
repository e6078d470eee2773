"""Deliberate faults of a router: it drops, refuses and translates packets (nftables)."""

import subprocess
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Literal, Protocol, Self

Transport = Literal["udp", "tcp"]


class Addressed(Protocol):
    """A host as firewall rules see it: by its present addresses."""

    @property
    def addresses(self) -> Sequence[str]: ...


@dataclass(frozen=True, slots=True, eq=False)
class Fault:
    """A rule that blocks packets, until `end` or the end of a `with` block."""

    firewall: Firewall
    source: Addressed | None
    target: Addressed | None
    transport: Transport | None
    above: int | None
    refuse: bool
    share: float

    def end(self) -> None:
        """Let the packets pass again."""
        self.firewall.forget(self)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.end()

    def rules(self) -> list[str]:
        """Return one rule for each address family."""
        found = []
        for family, version in (("ip", 4), ("ip6", 6)):
            words = []
            for end, host in (("saddr", self.source), ("daddr", self.target)):
                if host is None:
                    continue
                own = [each for each in host.addresses if ip_address(each).version == version]
                if not own:
                    break
                words.append(f"{family} {end} {{ {', '.join(own)} }}")
            else:
                found.append(" ".join([*words, *self._conditions()]))
        # Without addresses, both families have the same rule.
        return list(dict.fromkeys(found))

    def _conditions(self) -> list[str]:
        words = []
        if self.transport is not None:
            words.append(f"meta l4proto {self.transport}")
        if self.above is not None:
            words.append(f"meta length > {self.above}")
        if self.share < 1:
            words.append(f"numgen random mod 1000 < {round(1000 * self.share)}")
        if not self.refuse:
            words.append("drop")
        elif self.transport == "tcp":
            words.append("reject with tcp reset")
        else:
            words.append("reject")
        return words


@dataclass(frozen=True, slots=True)
class Translation:
    """A host behind NAT: its packets come from `public`, and only the forwarded ports reach it."""

    host: Addressed
    public: str
    forward: dict[int, int]
    change_ports: bool

    def rewrites(self) -> tuple[list[str], list[str]]:
        """Return the rules for inbound and for outbound packets."""
        own = self.host.addresses[0]
        inbound = [
            f"ip daddr {self.public} {transport} dport {port} dnat to {own}:{to}"
            for port, to in self.forward.items()
            for transport in ("udp", "tcp")
        ]
        random = " random" if self.change_ports else ""
        return inbound, [f"ip saddr {own} snat to {self.public}{random}"]

    def guards(self) -> list[str]:
        """Return the rules that block direct access to the private address."""
        own = self.host.addresses[0]
        return [f"ip daddr {own} ct status dnat accept", f"ip daddr {own} ct state new drop"]


class Firewall:
    """The rules of one router, for routed and for switched packets."""

    def __init__(self, namespace: str) -> None:
        self._namespace = namespace
        self._faults: list[Fault] = []
        self._translations: list[Translation] = []

    def add(self, fault: Fault) -> Fault:
        """Add a fault, and apply it."""
        self._faults.append(fault)
        self.apply()
        return fault

    def add_all(self, faults: Iterable[Fault]) -> None:
        """Add faults, and apply them in one step."""
        self._faults += faults
        self.apply()

    def forget(self, fault: Fault) -> None:
        """Remove a fault; it may have ended already."""
        if fault in self._faults:
            self._faults.remove(fault)
            self.apply()

    def heal(self) -> None:
        """End all faults, but keep NAT."""
        self._faults.clear()
        self.apply()

    def translate(self, translation: Translation) -> None:
        """Put a host behind NAT."""
        self._translations.append(translation)
        self.apply()

    def apply(self) -> None:
        """Replace all rules in one step, with the hosts' present addresses."""
        rules = [rule for fault in self._faults for rule in fault.rules()]
        # A switch can only drop packets, not reject them.
        switched = [rule for rule in rules if "reject" not in rule]
        inbound, outbound, guards = list[str](), list[str](), list[str]()
        for each in self._translations:
            rewrites = each.rewrites()
            inbound += rewrites[0]
            outbound += rewrites[1]
            guards += each.guards()
        text = "\n".join(
            [
                "flush ruleset",
                *_table("bridge", [("faults", "filter hook forward priority 0", switched)]),
                *_table(
                    "inet",
                    [
                        ("faults", "filter hook forward priority 0", rules),
                        ("guards", "filter hook forward priority 10", guards),
                    ],
                ),
                *_table(
                    "ip",
                    [
                        ("inbound", "nat hook prerouting priority -100", inbound),
                        ("outbound", "nat hook postrouting priority 100", outbound),
                    ],
                ),
                "",
            ]
        )
        command = ["ip", "netns", "exec", self._namespace, "nft", "-f", "-"]
        done = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"{done.stderr}\n{text}"


def _table(family: str, chains: list[tuple[str, str, list[str]]]) -> list[str]:
    lines = [f"table {family} lab {{"]
    for name, hook, rules in chains:
        if rules:
            lines += [f"chain {name} {{", f"type {hook};", *rules, "}"]
    return [*lines, "}"] if len(lines) > 1 else []
