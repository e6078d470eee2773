"""The manual's routine operations. Each public method is a step of a plan, and takes its host."""

import shutil
from contextlib import suppress
from math import inf

import trio
from trio import current_time as now
from virtual.whole_peers import status, until

from gossamer import NotFound
from gossamer.peers.state.records import NO_PEER

from .judge import SERVICE, SPREAD, Absence


class Operations:
    def __init__(self, fleet, clients):
        self._fleet, self._clients = fleet, clients
        self._plan, self._note = fleet.plan, fleet.judge.note

    async def restart(self, host, how="stops"):
        await self._stop(host, how)
        if self._plan.kind == "leased-checked" and not self._has_grace(how):
            self._excuse_expired_results(host)
        await self._fleet.start(host)
        await self._expect_back(host, registers=not self._plan.disk)

    async def crash(self, host):
        await self.restart(host, "crashes")

    async def rolling(self, _host):
        for host in self._fleet.hosts:
            await self.restart(host)
            await trio.sleep(self._plan.pause)

    async def relocate(self, host):
        """Start a peer at a new address, with its name and its directory."""
        host.subnet += 1
        await self.restart(host)

    async def wipe(self, host):
        """Start a peer again with its name, but with an empty directory."""
        await self._stop(host, "leaves")
        shutil.rmtree(host.data_dir, ignore_errors=True)
        await self._fleet.start(host)
        await self._expect_back(host, registers=True)

    async def outage(self, _host):
        """Crash all peers once their disks are current, and start them together."""
        await trio.sleep(70)
        async with trio.open_nursery() as nursery:
            for host in self._fleet.hosts:
                nursery.start_soon(self._fleet.stop, host, "crashes")
        await trio.sleep(self._plan.down)
        async with trio.open_nursery() as nursery:
            for host in self._fleet.hosts:
                nursery.start_soon(self._fleet.start, host)

    async def grow(self, _host=None):
        await self._fleet.start(host := self._fleet.add_host())
        return host

    async def shrink(self, host):
        if len(self._fleet.hosts) == 3:
            await self.grow()
            await trio.sleep(self._plan.pause)
        await self._stop(host, "leaves")
        self._fleet.hosts.remove(host)
        await self._rehome(host, self._fleet.ready_host())

    async def replace(self, host, how="leaves"):
        """Follow "Replace a host", with a new name."""
        await self._stop(host, how)
        self._fleet.hosts.remove(host)
        await self._rehome(host, await self.grow())
        peer = self._fleet.hosts[0].peer
        await until(lambda: status(peer, host.peer.name) in {"dead", "left"}, 60, 0.5)
        await trio.sleep(SPREAD + self._plan.period)  # heartbeats must first reach another peer
        await self._forget(host, self._fleet.hosts[0])
        self._fleet.send_visitor()

    async def lose(self, host):
        await self.replace(host, "vanishes")

    async def move(self, host):
        """Point a host's clients at another peer, while theirs still runs."""
        if self._plan.family == "file":
            return
        target = self._fleet.ready_host(besides=host)
        self._note(f"clients move from {host} to {target}")
        for entry in self._clients.at(host):
            entry.at = entry.home = target
            if not self._plan.fails_over:
                await self._clients.register(entry)

    async def reload(self, host):
        """Give half of a host's entries new values; all must stay listed meanwhile."""
        self._note(f"{host} reloads")
        entries = self._clients.at(host)
        for entry in entries[::2]:
            entry.value, entry.spreads_until = entry.value + "2", now() + SPREAD
        for entry in entries:
            await self._clients.register(entry)
        self._clients.write_files(host)
        host.peer.reload()

    async def _forget(self, host, survivor):
        """Act as `gossamer forget`, which waits until live members hold the keys."""
        self._note(f"{host} is forgotten")
        # Its permanent instances await their next holder.
        self._fleet.judge.absences[NO_PEER] = Absence("crashes", False, now() + SPREAD)
        wire = survivor.apis["native"].connect()
        reply = await wire.ask("DELETE", f"/v1/members/{host.peer.name}")
        assert reply.json.keys() == {"forgotten"}, reply.body
        return reply.json["forgotten"]

    async def _stop(self, host, how):
        """End a peer, and let its downtime pass."""
        # As instance-rules.md says: such instances stay listed only with a restart grace.
        may_end = self._plan.ends_with_peer and not self._has_grace(how)
        for entry in self._clients.entries:
            is_here = entry.at is host or entry.last_peer is host.peer
            # A grace cannot bring back one that still awaits its client after the last downtime.
            is_awaited = now() < entry.may_lack_until and entry.last_peer is not host.peer
            ends = may_end and not self._has_spare(entry, host)
            if is_here and (ends or is_awaited):
                entry.may_lack_until = inf
            if ends and entry.last_peer is host.peer and (how == "leaves" or not self._plan.disk):
                entry.former_host = host
        await self._fleet.stop(host, how)
        self._fleet.send_visitor()
        await trio.sleep(0.3)
        for entry in self._clients.entries:
            if entry.home is host and entry.role.startswith("late") and not may_end:
                with suppress(NotFound):  # the judge has reported that
                    await self._clients.apply_role(entry, self._fleet.ready_host())
        await trio.sleep(self._plan.down)

    def _has_grace(self, how):
        return how == "stops" and self._plan.grace

    def _has_spare(self, entry, host):
        """Whether another peer must keep an instance `UP`; a spare's TTL check may be overdue."""
        if self._plan.has_ttl_check:
            return False
        for other in self._fleet.hosts:
            if other is not host:
                with suppress(NotFound):
                    other.peer.find(SERVICE, entry.id, owner=other.peer.name)
                    return True
        return False

    def _excuse_expired_results(self, host):
        """As bounds.md says, the leases that a peer still owns await their checks at its start."""
        for entry in self._owned_by(host):
            entry.may_start_until = now() + SPREAD

    def _owned_by(self, host):
        witness = next(other.peer for other in self._fleet.hosts if other.is_ready)
        owners = {instance.id: instance.owner for instance in witness.lookup(SERVICE)}
        return [entry for entry in self._clients.entries if owners.get(entry.id) == host.peer.name]

    async def _expect_back(self, host, *, registers):
        """End the excuse of the instances that ended with their peer."""
        # Clients also register if a spare keeps the instance listed, since that ends with its peer.
        needs_own_record = self._plan.ends_with_peer and not self._plan.fails_over
        for entry in self._clients.entries:
            if has_ended := entry.may_lack_until == inf:
                entry.may_lack_until = now() + SPREAD + self._plan.period
            is_due = has_ended or (needs_own_record and entry.last_peer is not host.peer)
            if is_due and registers and entry.at is host and not entry.is_removed:
                await self._clients.register(entry)

    async def _rehome(self, old, new):
        for entry in self._clients.entries:
            if entry.home is old:
                entry.home = new
            if entry.at is old and not self._plan.fails_over:
                entry.at = new
        if self._plan.family == "file":
            self._clients.write_files(new)
            new.peer.reload()
        await self._expect_back(new, registers=True)
