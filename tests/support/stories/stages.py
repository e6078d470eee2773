"""The steps that a story can take, and what it can show.

The docstring of a step is its pattern. A row of a transcript has one or more, separated by `; `.
"""

import inspect
import re

import trio
from virtual.store_bench import StoreBench
from virtual.whole_peers import PORT, status, until, vanish

from gossamer import GossamerError
from gossamer.peers import Registration

_SERVICE = "orders"
_STEP_SECONDS = 1


def _marks(result):
    """Return the reasons of a response, except the one that its instances already show."""
    codes = [reason.code for reason in result.reasons if reason.code != "unverified"]
    return f" [{', '.join(codes)}]" if codes else ""


def _instances(describe):
    def show(peer):
        result = peer.lookup(_SERVICE, all=True)
        texts = [describe(each) + ("" if each.verified else " (unverified)") for each in result]
        return (", ".join(sorted(texts)) or "nothing") + _marks(result)

    return show


def _values(items):
    return ", ".join(f"{item.key}={item.text}" for item in items) or "nothing"


def _member_c(peer):
    member = next(member for member in peer.members() if member.name == "c")
    return f"{member.status}, incarnation {member.incarnation}"


VIEWS = {
    "INSTANCES": _instances(lambda instance: instance.id),
    "ADDRESS OF o1": _instances(lambda instance: instance.address),
    "OWNER OF o1": _instances(lambda instance: f"owner {instance.owner}"),
    "KEYS": lambda peer: _values(peer.kv.items()) + _marks(peer.kv),
    "MEMBER c": _member_c,
}


def _seconds(number, unit):
    return int(number) * {"s": 1, "min": 60}[unit]


def _pairs(text):
    return dict(pair.split("=") for pair in text.split(", "))


class _Stage:
    async def _take(self, step):
        for name, method in inspect.getmembers(self, inspect.iscoroutinefunction):
            if name.startswith("step_") and (match := re.fullmatch(method.__doc__, step)):
                return await method(*match.groups())
        raise ValueError(f"{type(self).__name__} has no step {step!r}")


class MeshStage(_Stage):
    """Whole peers with default settings, each on a host of its own."""

    def __init__(self, mesh, view, directory):
        self._mesh = mesh
        self._show = VIEWS[view]
        self._directory = directory
        self._names = []
        self._paused = set()

    async def play(self, row):
        """Take the steps of a row; return their errors, and what the running peers show."""
        errors = []
        for step in row.split("; "):
            try:
                await self._take(step)
            except GossamerError as error:
                errors.append(f"error: {type(error).__name__}")
            if not re.search(" pass$| until ", step):  # these steps have their own duration
                await trio.sleep(_STEP_SECONDS)
        names_by_output = {}
        for peer in self._active():
            names_by_output.setdefault(self._show(peer), []).append(peer.name)
        shown = [f"{', '.join(names)}: {text}" for text, names in names_by_output.items()]
        return errors + (shown or ["no peer runs"])

    def _active(self):
        return [
            each for each in self._mesh.peers if each.is_running and each.name not in self._paused
        ]

    def _indexes(self, names):
        return [self._names.index(name) for name in names.split(", ")]

    def _peer(self, name):
        return self._mesh.peers[self._names.index(name)]

    async def _start(self, name, *, has_disk=False):
        self._names.append(name)
        seeds = [f"10.0.0.1:{PORT}"] if len(self._names) > 1 else []
        await self._mesh.start(
            name=name,
            ip=f"10.0.0.{len(self._names)}",
            join=seeds,
            data_dir=self._directory / name if has_disk else None,
        )

    async def step_form(self, names, with_disks):
        r"(.+) form a mesh( with disks)?"
        for name in names.split(", "):
            await self._start(name, has_disk=bool(with_disks))
        await self._mesh.agreed()
        await trio.sleep(10)  # the peers of a young mesh are still catching up

    async def step_join(self, name):
        r"(\w) joins"
        await self._start(name)
        await self._peer(name).joined()

    async def step_wait(self, number, unit):
        r"(\d+) (s|min) pass"
        await trio.sleep(_seconds(number, unit))

    async def step_cut(self, names):
        r"(.+) (?:is|are) cut off"
        self._mesh.cut(self._indexes(names))

    async def step_heal(self):
        r"the network heals"
        self._mesh.heal()
        await self._mesh.agreed()

    async def step_kill(self, names):
        r"(.+) (?:is|are) killed"
        for index in self._indexes(names):
            self._mesh.crash(index)

    async def step_power_off(self, names):
        r"(.+) loses? power"
        for name in names.split(", "):
            vanish(self._mesh.network, self._peer(name))

    async def step_restart(self, names):
        r"(.+) restarts?"
        for index in self._indexes(names):
            self._mesh.network.fabric.power_on(self._mesh.peers[index].address[0])
            await self._mesh.restart(index)

    async def step_pause(self, name, wanted):
        r"(\w) pauses until it is (suspect|dead)"
        self._mesh.pause(self._names.index(name))
        self._paused.add(name)
        await until(lambda: all(status(peer, name) == wanted for peer in self._active()), 60)

    async def step_resume(self, name):
        r"(\w) resumes"
        self._mesh.resume(self._names.index(name))
        self._paused.remove(name)
        await self._mesh.agreed()

    async def step_register(self, name, id, address, ttl, permanent):
        r"(\w) registers o(\d)(?: at ([\d.]+))?(?:, TTL (\d+) s)?(, permanent)?"
        registration = Registration(
            service=_SERVICE,
            id=f"o{id}",
            address=address or f"10.1.0.{id}",
            port=80,
            ttl=ttl and int(ttl),
            permanent=bool(permanent),
            source="http",
        )
        self._peer(name).register_or_replace(registration)

    async def step_deregister(self, name, id):
        r"(\w) deregisters (\w+)"
        self._peer(name).deregister(_SERVICE, id)

    async def step_heartbeat(self, name):
        r"(\w) gets a heartbeat"
        self._peer(name).heartbeat(_SERVICE, "o1")

    async def step_accept_loss(self, name):
        r"accept-loss at (\w)"
        self._peer(name).accept_loss()

    async def step_write(self, name, key, value, conditional):
        r"(\w) writes (\w+)=(\w+)( with cas)?"
        kv = self._peer(name).kv
        if conditional:
            await kv.put(key, value, cas=kv.stamp(key))
        else:
            kv.put(key, value)


class RecordStage(_Stage):
    """The key-value stores of `a` and `b`, between which the story delivers single records."""

    VIEW = "KEYS AT b"

    def __init__(self):
        self._writer = StoreBench()
        self._reader = StoreBench("a")

    async def play(self, row):
        for step in row.split("; "):
            await self._take(step)
        return [_values(self._reader.kv.items())]

    async def step_write(self, pairs):
        r"a writes (.+) together"
        self._writer.kv.put_all(_pairs(pairs), now=self._writer.now)
        await self.step_wait(_STEP_SECONDS, "s")

    async def step_deliver(self, missing):
        r"b receives (?:all|the rest|all but the write of (\w+))"
        records = self._writer.part.records
        self._reader.receive(
            "a", {key: data for key, data in records.items() if key.split("\n")[-1] != missing}
        )

    async def step_wait(self, number, unit):
        r"(\d+) (s|min) pass"
        for store in (self._writer, self._reader):
            store.run(_seconds(number, unit))
