"""The members to which each seed has led; they show what has become of a mesh's seeds.

- Seeds without disks that restart together found a new mesh, our *successor*. A mesh is one if it
  was founded after we last heard our seeds, by peers with their names and addresses or at the
  present addresses of a seed name, and no `gossamer part` had moved those seeds.
  Of a generated name only the host counts, and behind a seed name not even that.
  A peer that restarted with them has not heard them yet, and consults its disk instead.
- A seed name that led to lost members, and now leads only to live ones, shows a replaced fleet.
- A seed name that gets other addresses later is no request to merge with the mesh there.
- A peer that announces itself under a discovered seed asks for one mesh, so its mesh counts as a
  successor: the two merge, with their stored data, unless an operator has split them. An
  announcement outlasts its process, so this ends once a member was seen at that address.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from math import inf
from typing import NamedTuple

from gossamer.gossip.context import Component, Context
from gossamer.gossip.messages import Founder, Greeting
from gossamer.gossip.state import Address, Member, Status, format_address, is_loopback
from gossamer.gossip.util import BoundedMap, is_generated_name

from ._earlier_mesh import EarlierMesh, lasting_identity

_IP_ADDRESS = re.compile(r"\[.*|[\d.]+(:\d+)?|[\da-fA-F]*:[\da-fA-F]*:.*")
_NAMES_LIMIT = 256
# In seconds. Peers that start together may see different subsets of their name's addresses.
_SET_STARTS_WITHIN = 300.0
# In seconds. A peer that starts later than this after its seeds may have missed a `gossamer part`.
_RESTARTED_TOGETHER = 3600.0

Lines = Sequence[tuple[str, Sequence[Address]]]
"""The text and the addresses of each line of a seed file."""


def _is_run_of(founder: Founder, name: str, address: Address) -> bool:
    """Whether a founder is the peer with this name and address, or another run of it."""
    known = lasting_identity(name, format_address(address))
    return known == lasting_identity(founder.name, format_address(founder.address))


class _Sighting(NamedTuple):
    member: Member
    advertised: Address
    since: float

    @property
    def last_heard(self) -> float:
        return max(self.since, self.member.heard)


class _Seed:
    """One seed as the operator gave it."""

    def __init__(self, text: str, *, is_discovered: bool) -> None:
        self.text = text
        self.is_discovered = is_discovered
        self.is_name = _IP_ADDRESS.fullmatch(text) is None and not is_discovered
        self.addresses: frozenset[Address] = frozenset()
        self.first_led_at = inf
        # Its name, and those in its file, until a peer has spoken from one of their addresses.
        self.silent_names: dict[str, Sequence[Address]] = {}
        self._responded = set[str]()
        # The members at its addresses, as of the last time that it led to any.
        self.sightings: dict[Address, _Sighting] = {}
        self.names = BoundedMap[str, None](_NAMES_LIMIT)
        self._is_outdated = False

    def resolve(self, addresses: Sequence[Address], lines: Lines) -> None:
        self.addresses, self._is_outdated = frozenset(addresses), True
        texts = {self.text: addresses, **dict(lines)}
        self._responded.intersection_update(texts)
        self.silent_names = {
            text: its_addresses
            for text, its_addresses in texts.items()
            if text not in self._responded and not _IP_ADDRESS.fullmatch(text)
        }

    def heard_from(self, address: Address) -> None:
        for name in [name for name, addresses in self.silent_names.items() if address in addresses]:
            del self.silent_names[name]
            self._responded.add(name)

    def led_to(self, address: Address, member: Member, now: float) -> None:
        self.heard_from(address)
        if self._is_outdated:
            self._is_outdated = False
            self.sightings = {
                at: sighting for at, sighting in self.sightings.items() if at in self.addresses
            }
        known = self.sightings.get(address)
        if known is None or member.status is Status.ALIVE:
            self.sightings[address] = _Sighting(member, member.told, member.since)
        self.names.keep(member.name, None)
        self.first_led_at = min(self.first_led_at, now)

    def announces_stranger(self, address: Address) -> bool:
        return self.is_discovered and address in self.addresses and address not in self.sightings

    def was_succeeded_by(
        self, founder: Founder, reached_at: Address, now: float, time_ms: int
    ) -> bool:
        earlier = [
            sighting
            for sighting in self.sightings.values()
            if sighting.advertised == founder.address
            and _is_run_of(founder, sighting.member.name, sighting.advertised)
        ]
        # A newcomer may have learned of a seed only after its end. It is known to have lived at its
        # start, and one address has one process at a time.
        earlier = [
            sighting._replace(
                since=min(sighting.since, now - (time_ms - sighting.member.born) / 1000)
            )
            for sighting in earlier
        ]
        if not earlier and self.is_name and reached_at in self.addresses:
            unnamed = (self.sightings[at] for at in self.sightings if at not in self.addresses)
            if any(sighting.member.status is Status.ALIVE for sighting in unnamed):
                return False  # the name has moved on, but its members are not lost
            earlier = [*self.sightings.values()]
        if not earlier or any(sighting.member.has_parted for sighting in earlier):
            return False
        return now - founder.age / 1000 > max(sighting.last_heard for sighting in earlier)


class SeedHistory(Component):
    """Follows the members at the addresses of the seeds."""

    def __init__(self, context: Context, earlier: EarlierMesh, now: float) -> None:
        super().__init__(context)
        self._earlier = earlier
        self._started_at = now
        self._clock = context.clock
        self._seeds: dict[str, _Seed] = {}
        context.signals.revived.listen(self._revived)
        context.signals.contact_answered.listen(self.met)
        context.signals.joined.listen(self._find_members)

    def resolve(
        self,
        addresses: Mapping[str, tuple[Sequence[Address], Lines]],
        now: float,
        discovered: Collection[str] = (),
    ) -> None:
        """Take the present addresses of all seeds, and those of their lines."""
        self._seeds = {
            text: self._seeds.get(text) or _Seed(text, is_discovered=text in discovered)
            for text in addresses
        }
        for text, seed in self._seeds.items():
            seed.resolve(*addresses[text])
        self._find_members(now)

    def _find_members(self, now: float) -> None:
        for seed in self._seeds.values():
            if self._table.living > 1 and self._me.address in seed.addresses:
                seed.first_led_at = min(seed.first_led_at, now)
            for row in self._table:
                if row.address in seed.addresses:
                    seed.led_to(row.address, row, now)

    def _revived(self, name: str, _epoch: int, now: float) -> None:
        self.met(name, self._table.rows[name].address, now)

    def met(self, name: str, address: Address, now: float) -> None:
        """Note that a member is at an address, which need not be the one that it advertises."""
        row = self._table.get(name)
        for seed in self._seeds.values():
            if row is not None and address in seed.addresses:
                seed.led_to(address, row, now)

    def heard_from(self, address: Address) -> None:
        """Note that a peer is at an address, even if it is no member."""
        for seed in self._seeds.values():
            seed.heard_from(address)

    def silent_names(self) -> Iterator[tuple[str, Sequence[Address]]]:
        """Yield each name behind which no other peer has appeared yet, with its addresses."""
        for seed in self._seeds.values():
            yield from seed.silent_names.items()

    @property
    def has_led_to_member(self) -> bool:
        """Whether any seed has."""
        return any(seed.sightings for seed in self._seeds.values())

    def sightings(self, texts: Collection[str]) -> Iterator[tuple[Member, Address]]:
        """Yield the last member at each address of these seeds, and what it advertised then."""
        for text in texts:
            for sighting in self._seeds[text].sightings.values():
                yield sighting.member, sighting.advertised

    def last_heard(self) -> dict[Address, float]:
        """Return when a member last lived at each address of a seed that has had one."""
        return {
            address: sighting.last_heard
            for seed in self._seeds.values()
            for address, sighting in seed.sightings.items()
        }

    def may_lead_to_successor(self, address: Address) -> bool:
        """Whether an address belongs to a seed that is discovered, or has ever led to a member."""
        earlier = self._earlier.seeds or ()
        seeds = (seed for seed in self._seeds.values() if address in seed.addresses)
        return any(seed.is_discovered or seed.sightings or seed.text in earlier for seed in seeds)

    def is_successor(self, greeting: Greeting, name: str, address: Address, now: float) -> bool:
        """Whether our seeds founded the mesh of the peer that greets us from a seed's address."""
        ours, seeds = set(), self._seeds.values()
        if any(seed.announces_stranger(address) for seed in seeds):
            return True
        time_ms = self._clock.time(now)
        for founder in greeting.founders:
            reached_at = address if founder.name == name else founder.address
            if any(
                seed.was_succeeded_by(founder, reached_at, now, time_ms)
                or self._restarted_with_us(seed, founder, reached_at, now)
                for seed in seeds
            ):
                ours.add(founder.mesh_id)
            elif not self._was_member(founder):
                return False  # our seed founded it together with a stranger
        # Any other id belongs to a mesh that has merged with the successor.
        return bool(ours) and ours.issuperset(greeting.mesh_ids)

    def _restarted_with_us(
        self, seed: _Seed, founder: Founder, reached_at: Address, now: float
    ) -> bool:
        """Whether a seed of our previous run founded its mesh after that run ended."""
        earlier = self._earlier
        if seed.sightings or reached_at not in seed.addresses or earlier.age == inf:
            return False
        founded_at = now - founder.age / 1000
        if founded_at < self._started_at - min(earlier.age, _RESTARTED_TOGETHER):
            return False
        if seed.is_name and seed.text in (earlier.seeds or ()):
            # Its hosts may have new addresses, as pods do.
            names = (*earlier.members, *earlier.departed_names.values())
            return founder.name in names or is_generated_name(founder.name)
        return earlier.had_member(founder.name, founder.address)

    def _was_member(self, founder: Founder) -> bool:
        if (row := self._table.get(founder.name)) is not None:
            return row.told == founder.address
        if any(_is_run_of(founder, row.name, row.told) for row in self._table):
            return True
        return self._earlier.had_member(founder.name, founder.address)

    def forget_earlier_mesh(self) -> None:
        """Ignore the disk from now on, because this peer has moved to another mesh."""
        self._earlier = EarlierMesh()

    def is_starting_set(self, text: str, now: float) -> bool:
        """Whether new addresses of a seed may be peers of the set with which this one started."""
        seed = self._seeds[text]
        if seed.first_led_at == inf:
            return True
        is_recent = now < seed.first_led_at + _SET_STARTS_WITHIN
        return is_recent and any(self._is_live(seed, address) for address in seed.addresses)

    def name_that_replaced(self, lost: Collection[str]) -> str | None:
        """Return a seed name that led to some of these members, and now leads only to live ones."""
        for text, seed in self._seeds.items():
            if not (seed.is_name and seed.addresses) or seed.names.keys().isdisjoint(lost):
                continue
            if all(self._is_live(seed, address) for address in seed.addresses):
                return text
        return None

    def has_member(self, text: str, address: Address) -> bool:
        """Whether a live member is at one address of a seed."""
        return self._is_live(self._seeds[text], address)

    def is_on_this_host(self, text: str, address: Address) -> bool:
        """Whether one address of a seed, or the member that was met there, is on this host."""
        hosts = {address[0]}
        if (sighting := self._seeds[text].sightings.get(address)) is not None:
            hosts.add(sighting.advertised[0])
        own_hosts = {own[0] for own in (self._me.address, self._me.second) if own is not None}
        return any(host in own_hosts or is_loopback(host) for host in hosts)

    def _is_live(self, seed: _Seed, address: Address) -> bool:
        if address in (self._me.address, self._me.second) or self._table.lives_at(address):
            return True
        sighting = seed.sightings.get(address)
        return sighting is not None and self._table.lives_at(sighting.member.address)
