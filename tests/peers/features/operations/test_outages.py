"""After a fault outside has ended, Gossamer shows the truth without a further event.

Each dependency has the items "first" and "second", whose truth is a version: 1, and later 2.
"""

import socket
from types import SimpleNamespace

import pytest
import trio
from real.json_api import Said, Told
from samples.certificates import identity
from samples.keys import key, ring
from vendors.container_engine import Engine, container
from vendors.slices_api import SlicesApi, endpoint, piece
from virtual.gateway import open_gateway
from virtual.outages import FileServer, Outage
from virtual.whole_peers import open_town, until

from gossamer.cli.gateways import _output_file
from gossamer.peers import ConfigError, write_key_file
from gossamer.peers.runtime.sources.kubernetes import Cluster, KubernetesSource
from gossamer.peers.system.process._file_threads import MAX_THREADS
from gossamer.simulations.network import MemoryHost

pytestmark = [pytest.mark.long, pytest.mark.sockets]

ITEMS = ("first", "second")


@pytest.fixture
async def site(tmp_path, monkeypatch, nursery):
    outage, share = Outage(), tmp_path / "share"
    share.mkdir()
    async with open_town() as town:
        yield SimpleNamespace(
            town=town,
            outage=outage,
            local=tmp_path,
            share=share,
            server=FileServer(share, outage, monkeypatch, nursery),
            patch=monkeypatch,
            nursery=nursery,
        )
        outage.faults.clear()


def problems(peer):
    return " ".join(component.reason for component in peer.info().failing)


class Dependency:
    """A row has `start`, `change` and `shows`; `seconds` is the manual's time for a change."""

    def __init__(self, site):
        self.site = site

    async def begin(self):
        for item in ITEMS:
            self.change(item, 1)
        self.peer = await self.start()
        await until(lambda: all(self.shows(item, 1) for item in ITEMS), 5, 0.1)
        return self.peer

    def shows(self, item, version):
        return [instance.port for instance in self.peer.lookup(item)] == [version]

    def interrupt(self):
        """Let a new fault reach the open connections."""

    def write(self, name, text):
        draft = self.site.local / "draft"
        draft.write_text(text)
        draft.chmod(0o600)
        draft.replace(self.site.share / name)

    async def intercept(self, target):
        return Said({"message": "broken"}, 500) if await self.site.outage.fails(target) else None


class HostNames(Dependency):
    seconds = 30

    def __init__(self, site):
        super().__init__(site)
        resolve = MemoryHost.resolve

        async def faulty(host, name, port):
            addresses = await resolve(host, name, port)
            if await site.outage.fails(name):
                raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure")
            return addresses

        site.patch.setattr(MemoryHost, "resolve", faulty)

    async def start(self):
        peer = await self.site.town.start(1)
        for item in ITEMS:
            peer.register(item, port=80, address=f"{item}.test")
        return peer

    def change(self, item, version):
        self.site.town.network.name(f"{item}.test", ip_of(item, version))

    def shows(self, item, version):
        return self.peer.lookup(item)[0].ip == ip_of(item, version)


class OneHostName(HostNames):
    """No other name's deadline wakes the refresh."""

    async def start(self):
        peer = await self.site.town.start(1)
        peer.register("first", port=80, address="first.test")
        return peer

    def shows(self, _item, version):
        return super().shows("first", version)


def ip_of(item, version):
    return f"10.7.{ITEMS.index(item)}.{version}"


class SeedNames(HostNames):
    async def start(self):
        return await self.site.town.start(1, join=[f"{item}.test" for item in ITEMS])

    def shows(self, item, version):
        return (ip_of(item, version), 7940) in self.peer._seeds.addresses


class SeedRecords(SeedNames):
    async def start(self):
        self.site.town.network.service(
            "_mesh._udp.test", *((f"{item}.test", 7940) for item in ITEMS)
        )
        return await self.site.town.start(1, join=["srv:_mesh._udp.test"])


class SeedFiles(SeedNames):
    async def start(self):
        return await self.site.town.start(
            1, join=[f"file:{self.site.share / item}" for item in ITEMS]
        )

    def change(self, item, version):
        self.write(item, ip_of(item, version))


class ServiceFiles(Dependency):
    seconds = 2

    async def start(self):
        return await self.site.town.start(1, services_dir=self.site.share)

    def change(self, item, version):
        self.write(f"{item}.toml", f'[[service]]\nname = "{item}"\nport = {version}\n')


class Credentials(Dependency):
    """`kinds` has the kind of each item's file."""

    seconds = 7

    def __init__(self, site):
        super().__init__(site)
        self.kind = dict(zip(ITEMS, self.kinds, strict=True))
        self.authorities = {version: identity(f"authority {version}") for version in (1, 2)}

    async def start(self):
        settings = {self.kind[item]: self.site.share / item for item in ITEMS}
        if "http_client_ca" in settings:
            self.write("own", identity("127.0.0.1").pem.decode())
            settings["http_cert"] = settings["http_key"] = self.site.share / "own"
        return await self.site.town.start(1, http="127.0.0.1:0", **settings)

    def change(self, item, version):
        if self.kind[item] == "key_file":
            write_key_file(self.site.local / "keys", ring(key(version)))
            (self.site.local / "keys").replace(self.site.share / item)
        elif self.kind[item] == "http_token_file":
            self.write(item, f'[ops]\ntoken = "{token(version)}"\nscopes = ["read"]\n')
        else:
            self.write(item, self.authorities[version].public.decode())

    def shows(self, item, version):
        access = self.peer._security.access
        if self.kind[item] == "key_file":
            return self.peer.info().keys.use == version
        if self.kind[item] == "http_token_file":
            return access.knows(token(version))
        return f"authority {version}" in str(access.encryption().get_ca_certs())


def token(version):
    return f"0123456789abcdefghijklmnopqrstuv{version}"


class KeyFile(Credentials):
    kinds = "key_file", "http_token_file"


class TokenFile(Credentials):
    kinds = "http_token_file", "http_client_ca"


class Certificates(Credentials):
    kinds = "http_client_ca", "key_file"


class Containers(Dependency):
    seconds = 10

    def __init__(self, site):
        super().__init__(site)
        self.engine = Engine(site.local / "engine", site.nursery)
        self.engine.api.intercept = self.intercept

    async def start(self):
        await self.engine.start()
        return await self.site.town.start(1, containers=f"unix://{self.engine.path}")

    def change(self, item, version):
        ports = {"80/tcp": [{"HostIp": "", "HostPort": str(version)}]}
        self.engine.running[item] = container(item, env=(f"SERVICE_NAME={item}",), ports=ports)
        self.engine.tell("start", item)


class WholeEngine(Containers):
    seconds = 30

    async def intercept(self, _target):
        return await super().intercept("first")

    def interrupt(self):
        events, self.engine.events = self.engine.events, Told()
        events.end()


class Kubernetes(Dependency):
    seconds = 30

    def __init__(self, site):
        super().__init__(site)
        self.api = SlicesApi(site.local)
        self.api.server.intercept = lambda _: self.intercept("first")

    async def start(self):
        await self.api.start(self.site.nursery)
        peer = await self.site.town.start(1)
        source = KubernetesSource(Cluster(self.api.address, self.api.account), peer=peer.name)
        peer.supervisor.ask(source)
        await self.site.nursery.start(source.serve, peer)
        return peer

    def change(self, item, version):
        self.api.put(piece(item, endpoint(1), ports={"http": version}, service=item))

    def interrupt(self):
        while self.api.watches:
            self.api.watches.pop().end()


class RenderCheck(Dependency):
    seconds, command = 60, "check"

    def __init__(self, site):
        super().__init__(site)
        run_with_timeout = _output_file._run
        self.gateway = open_gateway(site.local, site.patch)
        site.patch.setattr(_output_file, "_run", run_with_timeout)
        site.patch.setattr(_output_file, "run_command", self.run_command)

    async def run_command(self, shell, *_arguments, **_options):
        if shell[-1] == self.command and await self.site.outage.fails("first"):
            return 1
        return await self.gateway.run(shell[-1])

    async def start(self):
        self.site.nursery.start_soon(self.gateway.loop.serve, 0)
        return await self.site.town.start(1)

    def change(self, _item, version):
        self.gateway.show(version)

    def shows(self, _item, version):
        return [ports for _, ports in self.gateway.reloads[-1:]] == [{version}]


class RenderReload(RenderCheck):
    seconds, command = 5, "reload"


FILES = [SeedFiles, ServiceFiles, KeyFile, TokenFile, Certificates]
WITH_ITEMS = [HostNames, SeedNames, SeedRecords, *FILES, Containers]
# For a request that is in flight when the fault ends.
MARGIN = 3


@pytest.mark.parametrize("fault", ["is slow", "fails", "hangs"])
@pytest.mark.parametrize(
    "row", [*WITH_ITEMS, OneHostName, WholeEngine, Kubernetes, RenderCheck, RenderReload]
)
async def test_the_truth_shows_after_a_fault_without_another_event(
    autojump_clock, site, row, fault
):
    dependency = row(site)
    peer = await dependency.begin()
    limit = row.seconds + MARGIN
    site.outage.faults["first"] = fault
    dependency.interrupt()
    await trio.sleep(40)
    assert all(dependency.shows(item, 1) for item in ITEMS) or row is SeedRecords

    for item in ITEMS:
        dependency.change(item, 2)
    if row in WITH_ITEMS:
        await until(lambda: dependency.shows("second", 2), limit, 1)
    await trio.sleep(70)
    assert dependency.shows("first", 2) == (fault == "is slow")

    site.outage.faults.clear()
    await until(lambda: dependency.shows("first", 2), limit, 1)
    await until(lambda: not problems(peer), limit, 1)
    assert site.server.on_the_loop == []


@pytest.mark.parametrize("row", FILES)
async def test_a_file_that_hangs_is_named_and_holds_one_thread(autojump_clock, site, row, caplog):
    dependency = row(site)
    peer = await dependency.begin()
    site.outage.faults["first"] = "hangs"
    file = str(site.share / "first")
    for _ in range(3):
        (refusal,) = (await peer._fronts.settings.reload())["refused"]
        assert file in refusal
        await trio.sleep(10)
    assert file in problems(peer)
    lines = [line for line in caplog.messages if not line.startswith(("reload", "this peer"))]
    assert sum(file in line for line in lines) == 1
    # The validation of a seed file has a thread of its own.
    assert site.server.threads == (2 if row is SeedFiles else 1)
    assert site.server.on_the_loop == []
    site.outage.faults.clear()
    await until(lambda: not problems(peer), 5, 1)


@pytest.mark.parametrize("row", [KeyFile, TokenFile, Certificates])
async def test_reload_returns_with_the_other_files_in_effect(autojump_clock, site, row):
    dependency = row(site)
    peer = await dependency.begin()
    site.outage.faults["first"] = "hangs"
    dependency.change("second", 2)
    peer.reload()
    assert dependency.shows("second", 2)
    assert site.server.on_the_loop == []


async def test_a_key_is_not_added_while_the_key_file_hangs(autojump_clock, site):
    peer = await KeyFile(site).begin()
    write_key_file(site.local / "next", ring(key(2)))
    site.outage.faults["first"] = "hangs"
    await trio.sleep(10)
    with pytest.raises(ConfigError, match="it does not respond"):
        peer.keys.add(site.local / "next")
    assert (peer.info().keys.accepts, site.server.on_the_loop) == ((1,), [])


async def test_many_files_that_hang_hold_a_limited_number_of_threads(autojump_clock, site):
    files = ServiceFiles(site)
    peer = await files.begin()
    site.outage.faults["extra"] = "hangs"
    for number in range(MAX_THREADS + 5):
        files.change(f"extra{number}", 1)
    await trio.sleep(20)
    assert site.server.threads == MAX_THREADS
    assert f"{MAX_THREADS} other files do not respond" in problems(peer)
    assert files.shows("first", 1)
    site.outage.faults.clear()
    await until(lambda: files.shows(f"extra{MAX_THREADS}", 1) and not problems(peer), 5, 1)


@pytest.mark.parametrize("fault", ["fails", "hangs"])
async def test_a_container_that_cannot_be_read_keeps_its_instances_over_a_restart(
    autojump_clock, site, fault
):
    containers = Containers(site)
    engine = containers.engine
    for item in ITEMS:
        containers.change(item, 1)
    await engine.start()
    settings = {"containers": f"unix://{engine.path}", "data_dir": site.local / "data"}
    peer = await site.town.start(1, **settings)
    await trio.sleep(10)
    peer.abort()
    await trio.sleep(1)

    site.outage.faults["first"] = fault
    engine.exit("second")
    containers.change("third", 3)
    containers.peer = peer = await site.town.start(1, **settings)
    await until(lambda: containers.shows("third", 3) and not peer.lookup("second"), 3)
    await trio.sleep(100)
    assert containers.shows("first", 1)
    assert "container first cannot be read" in problems(peer)

    engine.exit("first")
    engine.tell("die", "first")
    await until(lambda: not peer.lookup("first") and not problems(peer), 3)
