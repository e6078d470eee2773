"""The clients of a run: they write the entries, renew them, and fail over.

Attached programs need threads and sockets, so their clients here repeat the requests of `Leases`.
"""

import json
from contextlib import suppress
from dataclasses import dataclass
from math import inf

import trio
from trio import current_time as now
from virtual.checked_servers import PORT, QueueingServer

from gossamer import NotFound

from .hosts import Host
from .judge import SERVICE, SPREAD, Expected
from .plans import CHECK_INTERVAL

_ADDRESSES = {"healthy": "10.9.0.1", "host-drained": "10.9.0.2", "sick": "10.9.0.3"}


@dataclass(eq=False, kw_only=True)
class Entry(Expected):
    """An instance or a key, with the state of its client."""

    home: Host
    at: Host
    last_peer: object = None
    """The peer process that has accepted its last request."""
    is_removed: bool = False
    former_host: Host | None = None
    """The host with whose peer it has ended, until it registers again."""

    @property
    def address(self):
        return _ADDRESSES.get(self.role, _ADDRESSES["healthy"])


class Clients:
    def __init__(self, fleet):
        self._fleet, self._plan = fleet, fleet.plan
        self._family = fleet.plan.family
        roles = ["healthy"] * self._plan.size + list(filter(self._has_role, self._plan.roles))
        self.entries = [
            Entry(
                f"{host}-{role}-{n}", role, role not in {"sick", "host-drained"}, home=host, at=host
            )
            for host in fleet.hosts
            for n, role in enumerate(roles)
        ]
        for port, entry in enumerate(self.entries, 10_000):
            entry.port = port  # DNS shows no ids
        fleet.judge.expected += self.entries

    def _has_role(self, role):
        if role == "sick":
            return "checks" in self._plan.fields
        if role == "host-drained":
            return self._family != "key"
        return not (role.endswith("removed") and self._family == "file")

    def at(self, host):
        """Return the entries whose clients use a host."""
        return [entry for entry in self.entries if entry.at is host and not entry.is_removed]

    async def start_servers(self):
        """Start what HTTP checks call."""
        for role, ip in _ADDRESSES.items():
            server = QueueingServer(self._fleet.town, ip)
            server.status = 500 if role == "sick" else 200
            server.delay = lambda: 0.2
            await server.start(self._fleet.nursery)

    async def start(self):
        """Write all entries, and give them their roles; from then on they are judged."""
        for entry in self.entries:
            await self.register(entry)
            if self._plan.period:
                self._fleet.nursery.start_soon(self._keep_renewing, entry)
        await trio.sleep(SPREAD + max(self._plan.period, CHECK_INTERVAL))
        if any(entry.role == "host-drained" for entry in self.entries):
            await self._fleet.hosts[0].put(f"drains?host={_ADDRESSES['host-drained']}", {})
        self._fleet.judge.has_begun = True
        for entry in self.entries:
            entry.spreads_until = entry.may_lack_until = now() + SPREAD
            if not entry.role.startswith("late"):
                await self.apply_role(entry, self._fleet.ready_host())
        await trio.sleep(2 * SPREAD)

    def _definition(self, entry):
        fields = {"metadata": {"value": entry.value}, **self._plan.fields}
        if "checks" in fields and not self._plan.has_ttl_check:
            url = f"http://{entry.address}:{PORT}/"
            fields["checks"] = [{**check, "http": url} for check in fields["checks"]]
        return {"address": entry.address, "port": entry.port, **fields}

    def write_files(self, host):
        if self._family == "file":
            services = [{"name": SERVICE, "id": e.id, **self._definition(e)} for e in self.at(host)]
            (host.services_dir / "all.json").write_text(json.dumps({"service": services}))

    async def register(self, entry):
        host = entry.at
        self._excuse_override_left_behind(entry)
        if self._family == "key":
            host.peer.kv.put(entry.id, entry.value)
        elif self._family == "consul":
            body = {"ID": entry.id, "Name": SERVICE, "Address": entry.address, "Port": entry.port}
            body["Meta"] = {"value": entry.value}
            body["Check"] = {"TTL": "30s", "DeregisterCriticalServiceAfter": "1m"}
            await host.put("agent/service/register", body, "consul")
        elif self._family != "file":
            is_guest = self._family == "attached" and host is not entry.home
            path = f"services/{SERVICE}/instances/{entry.id}"
            await host.put(path, self._definition(entry), **{"X-Gossamer-Guest": str(is_guest)})
        entry.last_peer, entry.former_host = host.peer, None

    def _excuse_override_left_behind(self, entry):
        """As bounds.md says, a peer that is back keeps an ended instance's override to itself."""
        former = entry.former_host
        has_moved = former not in (None, entry.at) and former.peer.is_running
        if has_moved and entry.role.removeprefix("late-") == "drained" and not entry.is_listed:
            entry.spreads_until = inf
            self._fleet.nursery.start_soon(self._drain_again, entry)

    async def _drain_again(self, entry):
        """Act as an operator who notices the lost drain; that ends its excuse."""
        while entry.spreads_until == inf:
            await trio.sleep(SPREAD)
            if entry.at.is_ready:
                with suppress(NotFound):  # it has ended with its next peer too
                    entry.at.peer.set_status(SERVICE, self._name_of(entry), "OUT_OF_SERVICE")
                    entry.spreads_until = now() + SPREAD

    def _name_of(self, entry):
        return f"{entry.id}@{entry.address}" if self._family == "consul" else entry.id

    async def apply_role(self, entry, host):
        """Drain or remove an entry, as its role says; a key gets a new value for a drain."""
        role, peer = entry.role.removeprefix("late-"), host.peer
        if not entry.is_listed or role not in {"drained", "removed"}:
            return
        name = self._name_of(entry)
        if self._family == "key" and role == "drained":
            entry.value += "1"
            peer.kv.put(name, entry.value)
        elif self._family == "key":
            peer.kv.delete(name)
        elif role == "drained":
            peer.set_status(SERVICE, name, "OUT_OF_SERVICE")
        else:
            peer.deregister(SERVICE, name)
        entry.is_removed, entry.spreads_until = role == "removed", now() + SPREAD
        entry.is_listed = self._family == "key" and role == "drained"
        await peer.secure(replicas=1)

    async def _keep_renewing(self, entry):
        fleet, plan = self._fleet, self._plan
        is_attached = self._family == "attached"
        habit = "returns" if is_attached else plan.client
        pause = fleet.rng.uniform(0, plan.period)
        while True:
            with trio.move_on_after(pause):
                # Only an attached program has a connection whose end it notices.
                await (fleet.changed if is_attached else trio.Event()).wait()
                await trio.sleep(fleet.rng.uniform(0.01, 1 if entry.at.is_ready else 0.05))
            if entry.is_removed:
                return
            if habit == "returns" and entry.home.is_ready:
                entry.at = entry.home
            elif plan.fails_over and (habit == "balanced" or not entry.at.is_ready):
                entry.at = fleet.ready_host()
            pause = plan.period
            try:
                await self._renew_or_register(entry)
            except ConnectionError, NotFound:
                pause = 1.0 if plan.fails_over else plan.period
                if plan.kind == "reporting" and now() < entry.may_lack_until:
                    # A new registration is `STARTING` until its first report, which was just lost.
                    entry.may_start_until = now() + pause + SPREAD

    async def _renew_or_register(self, entry):
        with suppress(NotFound):
            if self._family != "attached" or entry.last_peer is entry.at.peer:
                await self._renew(entry)
                entry.last_peer = entry.at.peer
                return
        await self.register(entry)
        # Consul's clients report again only after their period; an excuse does not last that long.
        if self._family != "consul" or now() < entry.may_lack_until:
            await trio.sleep(0.002)
            await self._renew(entry)

    async def _renew(self, entry):
        host, is_sick = entry.at, entry.role == "sick"
        if self._family == "consul":
            verb = "fail" if is_sick else "pass"
            await host.put(f"agent/check/{verb}/service:{entry.id}", api="consul")
            return
        if not host.is_ready:
            raise ConnectionError
        if "ttl" in self._plan.fields:
            host.peer.heartbeat(SERVICE, entry.id)
        if self._plan.has_ttl_check:
            host.peer.report_check(SERVICE, entry.id, "ttl", "critical" if is_sick else "passing")
