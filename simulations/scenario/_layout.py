"""Where the peers, instances and callers of a scenario are."""

from __future__ import annotations

from random import Random

from ._groups import all_peer_zones, named_groups, peer_hosts, resolve
from ._model import Group, NamedService, Scenario


class Layout:
    """The name, host and zone of each peer by its number, including those that join later."""

    def __init__(self, scenario: Scenario) -> None:
        self._scenario = scenario
        self.zones = all_peer_zones(scenario)
        self.groups = named_groups(
            scenario.peers, scenario.zones, scenario.regions, scenario.members
        )
        ids = [f"p{number}" for number in range(len(self.zones))]
        self._zone_of = dict(zip(ids[: scenario.peers], self.zones, strict=False))
        self.shared_hosts = dict(peer_hosts(scenario.peers, scenario.hosts))
        """The hosts that have a name, by the ids `p0`, `p1`, … that `resolve` uses."""
        self.names = [f"{name}-new" if name in self.groups else name for name in ids]
        for member in scenario.members:
            self.names[member.number] = member.name
            if member.host and not scenario.hosts:
                self.shared_hosts[ids[member.number]] = member.host
        self.hosts = list(map(self.shared_hosts.get, ids, self.names))
        """A host without a name has that of its peer."""
        self.seeds = {member.number for member in scenario.members if member.seed}
        self.on_host: dict[str, list[int]] = {}
        for number, host in enumerate(self.hosts):
            self.on_host.setdefault(host, []).append(number)
        self._sites = frozenset(site for service in scenario.services for site in service.sites)
        self.peerless = self._sites.difference(self.zones)
        """The hosts and zones that have instances, but no peer."""

    def sites(self, group: Group) -> frozenset[str]:
        """Return the hosts and zones of services that a group names, also through a region."""
        regions = [region for region in self._scenario.regions if region.name in group]
        return self._sites & {*group, *(zone for region in regions for zone in region.zones)}

    def select(self, group: Group, rng: Random) -> list[int]:
        """Return the initial peers that a group stands for."""
        ids = list(self._zone_of)
        [chosen] = resolve([group], ids, self._zone_of, rng, self.shared_hosts, self.groups)
        return [int(peer.removeprefix("p")) for peer in chosen]

    def owners(self, service: NamedService) -> list[int]:
        """Return the peer of each instance."""
        peers = self.select(service.peers, Random(f"{self._scenario.seed} service {service.name}"))
        if service.place is not None:
            peers = [peers[service.place % len(peers)]]
        count = service.instances or len(peers)
        return [peers[index * len(peers) // count] for index in range(count)]
