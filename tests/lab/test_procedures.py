"""The manual's procedures on three hosts, under a stream of calls, DNS queries and KV reads.

The commands come from the pages. Each host has its own root directory, `nobody` stands for the user
`gossamer`, and `Machine` plays systemd with the real unit file. The hosts have no network, so pip
installs only Gossamer, and its dependencies are those of the tests.
"""

import http.client
import itertools
import json
import pwd
import re
import shutil
import ssl
import subprocess
import sys
import sysconfig
import threading
import tomllib
from collections import Counter
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from textwrap import dedent

import dns.resolver
import pytest
from manual import manual_page
from real.command_line import gossamer
from real.namespaces import needs_namespaces
from real.needed import outside_ci
from real.processes import GOSSAMER, eventually
from releases.versions import earlier_version
from samples.deployed import DEPLOY

from gossamer import __version__
from gossamer.client import Client
from gossamer.gossip import OLDEST_RELEASE

pytestmark = [*needs_namespaces(), pytest.mark.long, outside_ci]

UNIT = (DEPLOY / "gossamer.service").read_text().replace("%N", "gossamer")
SOURCES = ("src", "gossip", "peers", "cli", "simulations")
OFFLINE = "PIP_NO_INDEX=1 PIP_NO_DEPS=1 PIP_NO_BUILD_ISOLATION=0 PIP_DISABLE_PIP_VERSION_CHECK=1"
TOKENS = "credentials.md", "Turn on tokens in a running mesh"


def blocks(page, heading):
    section = manual_page(page).read_text().partition(f"# {heading}\n")[2]
    section = re.split(r"\n##+ ", section)[0]
    fenced = re.findall(r"```(\w*)\n(.*?)```", section, re.DOTALL)
    return [dedent(block) for language, block in fenced if language != "console"]


class StepFailed(Exception):
    pass


class Machine:
    """A host with its files, its peer and a web service."""

    def __init__(self, host, root, stack):
        self.host, self.root = host, root
        self.user = pwd.getpwnam("nobody")
        self.service = stack.enter_context(ExitStack())
        for directory in ("etc/systemd/system", "backup", "deploy", "www"):
            (root / directory).mkdir(parents=True)
        (root / "www/health").touch()
        self.libraries = f"PYTHONPATH={root.parent / 'libraries'}"
        self.exports = ""

    def check_out(self, checkout):
        for name in SOURCES:
            shutil.rmtree(self.root / name, ignore_errors=True)
            skipped = shutil.ignore_patterns("__pycache__", "results")
            shutil.copytree(checkout / name, self.root / name, symlinks=True, ignore=skipped)
        for name in ("pyproject.toml", "README.md", "LICENSE"):
            shutil.copy(DEPLOY.parent / name, self.root)

    def localize(self, text):
        text = re.sub(r"(?<![\w/])/(etc|var|backup|opt)/", rf"{self.root}/\1/", text)
        text = text.replace("-o gossamer", "-o nobody")
        return text.replace("-g gossamer", f"-g {self.user.pw_gid}")

    def run(self, script):
        """Run commands in a shell until one fails; return their output."""
        path = f"PATH=/opt/gossamer/bin:{Path(sys.executable).parent}:$PATH"
        setup = f"cd {self.root}; export {path} {self.libraries} {OFFLINE}\n{self.exports}"
        output = ""
        for part in re.split(r"(?m)^(systemctl .*|useradd .*)$", script):
            if part.startswith("systemctl"):
                self.systemctl(part.split()[1])
            elif part.strip() and not part.startswith("useradd"):
                done = self.host.run("sh", "-ec", self.localize(setup + part), limit=300)
                if done.returncode:
                    raise StepFailed(f"{part.strip()}: {done.returncode}: {done.stderr[-1000:]}")
                output += done.stdout
        return output

    def systemctl(self, action):
        if action in ("stop", "restart"):
            self.peer.process.terminate()
            assert self.peer.wait() == 0
        if action != "stop":
            command, _, *flags = self.localize(re.search(r"ExecStart=(.*)", UNIT)[1]).split()
            user = f"setpriv --reuid {self.user.pw_uid} --regid {self.user.pw_gid} --clear-groups"
            # The checkout may be in root's home directory.
            user += " --inh-caps +dac_read_search --ambient-caps +dac_read_search"
            environment = re.findall(r"Environment=(.*)", UNIT)
            environment.append("GOSSAMER_TRUST_NETWORK=api")  # for the callers of `traffic` alone
            program = [*user.split(), "env", *environment, self.libraries, command]
            self.peer = self.host.peer("", *flags, program=program)

    def start_service(self):
        serve = f"exec {sys.executable} -m http.server -d {self.root}/www 8080 2>/dev/null"
        self.service.enter_context(self.host.start("sh", "-c", serve))
        eventually(lambda: self.host.run("ss", "-Hltn", "sport = 8080").stdout, 60)


@contextmanager
def traffic(host, machines):
    """Use the mesh from another host, with clients that know all three peers."""
    stop, results = threading.Event(), Counter()
    resolver = dns.resolver.Resolver(configure=False)
    resolver.timeout = 0.5

    def use(client):
        for service in ("orders", "db"):
            assert resolver.resolve(f"{service}.service.gossamer.", lifetime=10)
            instances = client.lookup(service)
            assert instances, service
            for instance in instances:
                connection = http.client.HTTPConnection(instance.netloc, timeout=10)
                connection.request("GET", "/health")
                with connection.getresponse() as response:
                    assert response.status == 200
        assert client.kv.get("mode").text == "live"

    def loop():
        addresses = [machine.host.address for machine in machines]
        while not stop.wait(0.05):
            resolver.nameservers = addresses = [*addresses[1:], addresses[0]]
            try:
                with Client([f"{address}:8761" for address in addresses]) as client:
                    use(client)
                results["ok"] += 1
            except Exception as error:  # noqa: BLE001 - reported below
                results[f"{addresses[0]}: {error!r}"] += 1

    resolver.port = 8600
    thread = threading.Thread(target=host.call, args=(loop,))
    thread.start()
    try:
        yield results
    finally:
        stop.set()
        thread.join()
    assert list(results) == ["ok"], results


@pytest.fixture
def machines(lab):
    return deploy(lab, DEPLOY.parent, *blocks("deploy.md", "2. Start the peers"))


def deploy(lab, checkout, commands):
    """Return three deployed hosts; all run `orders`, and only the last runs `db`."""
    root = Path(lab.stack.enter_context(TemporaryDirectory()))
    root.chmod(0o755)
    (root / "libraries").mkdir()
    for library in Path(sysconfig.get_path("purelib")).iterdir():
        if not library.name.startswith(("gossamer", "pip")):
            (root / "libraries" / library.name).symlink_to(library)
    deployed = [Machine(lab.host(f"web-{n}"), root / f"web-{n}", lab.stack) for n in (1, 2, 3)]
    gossamer("keygen", str(root / "mesh.key"))
    settings = (DEPLOY / "gossamer.toml").read_text()
    settings = settings.replace("10.0.0.7", deployed[0].host.address)
    settings = settings.replace("10.0.0.8", deployed[1].host.address)
    settings += 'http = "0.0.0.0:8761"\ndns = "0.0.0.0:8600"\n'
    (service,) = blocks("deploy.md", "3. Register your services")
    for machine in deployed:
        shutil.copy(root / "mesh.key", machine.root)
        shutil.copy(DEPLOY / "gossamer.service", machine.root / "deploy")
        (machine.root / "deploy/gossamer.toml").write_text(machine.localize(settings))
        machine.start_service()
        machine.check_out(checkout)
        machine.run(commands)
        for name in ("orders", "db") if machine is deployed[-1] else ("orders",):
            file = machine.root / f"etc/gossamer/services/{name}.toml"
            file.write_text(service.replace("orders", name))
        machine.run("gossamer reload")
    wait_for_services(deployed, orders=3)
    deployed[0].run("gossamer kv put mode live --replicas 2")
    return deployed


def wait_for_services(machines, *, orders):
    def counts(peer):
        return len(peer.lookup("orders")), len(peer.lookup("db"))

    eventually(lambda: {counts(machine.peer) for machine in machines} == {(orders, 1)}, 60)


def reboot(machine, machines, results):
    drain, undrain = blocks("operations.md", "Reboot a host")
    machines[0].run(drain.replace("10.0.0.9", machine.host.address))
    wait_for_services(machines, orders=2)
    in_flight = results.total()
    eventually(lambda: results.total() > in_flight + 1, 60)
    machine.service.close()
    machine.systemctl("restart")
    eventually(lambda: machine.peer.info()["joined"], 60)
    machine.start_service()
    machines[-1].run(undrain.replace("10.0.0.9", machine.host.address))
    wait_for_services(machines, orders=3)


def test_no_procedure_fails_a_request(lab, machines, record_property):
    anonymous, turn_on = blocks(*TOKENS)
    tokens = blocks("security.md", "Create tokens")[1] + anonymous
    with traffic(lab.host("client"), machines) as results:
        for machine in machines:
            (machine.root / "tokens.toml").write_text(tokens)
            machine.run(turn_on)
        machines[0].run("echo 'log-format = \"json\"' >> /etc/gossamer/gossamer.toml")
        machines[0].run(*blocks("operations.md", "Change a setting"))
        for machine in machines:
            machine.run(*blocks("operations.md", "Upgrade"))
        reboot(machines[1], machines, results)
        for machine in machines:
            machine.run(*blocks("backup.md", "Back up"))
    record_property("rounds", results["ok"])
    for machine in machines:
        machine.peer.kill()
        shutil.rmtree(machine.root / "var")
    for machine in machines:
        machine.run(*blocks("backup.md", "Restore a data directory"))
    wait_for_services(machines, orders=3)
    for machine in machines:
        machine.run("timeout 90 sh -c 'until gossamer kv get mode | grep live; do sleep 1; done'")


def test_an_upgrade_with_a_wrong_key_stops_at_the_first_host(machines):
    first = machines[0]
    first.run("gossamer keygen wrong.key\ncp wrong.key /var/lib/gossamer/mesh.key")
    with pytest.raises(StepFailed, match=r"gossamer ready --wait.*: 1:"):
        first.run(*blocks("operations.md", "Upgrade"))


def secure(machines, folder):
    """Turn on tokens and TLS as security.md says; return a function that sends a request."""
    subprocess.run([*GOSSAMER, "certgen", "web-1,127.0.0.1"], cwd=folder, check=True)
    [_, tokens] = blocks("security.md", "Create tokens")
    token = tomllib.loads(tokens)["ops"]["token"]
    files = {name: (folder / name).read_bytes() for name in ("ca.pem", "web-1.pem", "web-1.key")}
    files["tokens.toml"] = tokens.encode()
    for machine in machines:
        for name, content in files.items():
            (machine.root / name).write_bytes(content)
        machine.run(blocks("security.md", "Encrypt HTTP")[1])
        for setting in (
            'http-cert = "/etc/gossamer/web-1.pem"',
            'http-key = "/etc/gossamer/web-1.key"',
        ):
            machine.run(f"sed -i '1i {setting}' /etc/gossamer/gossamer.toml")
        [exports] = blocks("operations.md", "Change, upgrade and replace peers")
        machine.exports = exports.replace("=TOKEN", f"={token}")
        machine.run(blocks(*TOKENS)[1])
    context = ssl.create_default_context(cafile=folder / "ca.pem")

    def send(method, path, body):
        connection = http.client.HTTPSConnection("127.0.0.1", 8761, context=context, timeout=30)
        with closing(connection):
            connection.request(method, path, body, {"Authorization": f"Bearer {token}"})
            response = connection.getresponse()
            return response.status, response.read()

    return lambda machine, method, path, body=None: machine.host.call(
        partial(send, method, path, body)
    )


@contextmanager
def writes(machines, ask):
    """Write keys at each host in turn; yield those that were acknowledged."""
    stop, acknowledged, statuses = threading.Event(), set(), Counter()

    def loop():
        for number, machine in enumerate(itertools.cycle(machines)):
            if stop.wait(0.1):
                return
            with suppress(OSError, http.client.HTTPException):  # this peer restarts
                status, _ = ask(machine, "PUT", f"/v1/kv/drill/{number}?replicas=1", b"written")
                statuses[status] += 1
                if status == 201:
                    acknowledged.add(f"drill/{number}")

    thread = threading.Thread(target=loop)
    thread.start()
    try:
        yield acknowledged
    finally:
        stop.set()
        thread.join()
    assert statuses.keys() <= {201, 503}, statuses
    assert statuses[201] > max(30, 10 * statuses[503]), statuses


def test_the_drill(lab, tmp_path, record_property):
    def read(machine, path):
        return json.loads(ask(machine, "GET", path)[1])

    def values(machine):
        items = read(machine, "/v1/kv?recurse=true").get("items", ())
        return {item["key"]: item["value"] for item in items}

    def on_each_host(heading, release, page="operations.md"):
        for machine in machines:
            machine.run(*blocks(page, heading))
            assert read(machine, "/v1/info")["version"] == release

    def old_files():
        paths = (path for release in old_releases for path in release.glob("lib/**/*.py"))
        return {path: (path.stat().st_ino, path.stat().st_mtime_ns) for path in paths}

    earlier_version(tmp_path / "old")
    [commands] = blocks("deploy.md", "2. Start the peers")
    machines = deploy(lab, tmp_path / "old", commands)
    old_releases = [path for machine in machines for path in machine.root.glob("opt/*/releases/*")]
    ask, installed = secure(machines, tmp_path), old_files()
    machines[0].run("gossamer register pg --id pg-1 --address 10.9.0.1 --port 5432 --permanent")
    for machine in machines:
        machine.check_out(DEPLOY.parent)

    with writes(machines, ask) as acknowledged:
        on_each_host("Upgrade", __version__)
        on_each_host("Roll back", OLDEST_RELEASE)
        on_each_host("Upgrade", __version__)
    record_property("writes", len(acknowledged))
    assert old_files() == installed != {}
    eventually(lambda: all(acknowledged <= values(machine).keys() for machine in machines), 60)
    on_each_host("Back up", __version__, "backup.md")

    for step in blocks("backup.md", "Rehearse"):
        for machine in machines:
            machine.run(step)
    for machine in machines:
        machine.run("gossamer ready --wait 60s")
        assert values(machine) == {}
    machines[1].run("gossamer kv put mode newer --replicas 2")
    [merge] = blocks("backup.md", "Restore")
    for machine in machines:
        machine.run(merge)

    for machine in machines:
        eventually(lambda: acknowledged <= values(machine).keys(), 60)  # noqa: B023
        assert values(machine)["mode"] == "newer"
        assert "10.9.0.1" in machine.run("gossamer lookup pg")
        eventually(lambda: "all is well" in machine.run("gossamer info"), 60)  # noqa: B023
