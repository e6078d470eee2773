"""The manual's procedures on three hosts, under a stream of calls, DNS queries and KV reads.

The commands come from the pages. Each host has its own root directory, `nobody` stands for the user
`gossamer`, the package is already installed, and `Machine` plays systemd with the real unit file.
"""

import http.client
import pwd
import re
import shutil
import sys
import threading
from collections import Counter
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import dns.resolver
import pytest
from manual import manual_page
from real.command_line import gossamer
from real.namespaces import needs_namespaces, only_lab
from real.processes import GOSSAMER, eventually
from samples.deployed import DEPLOY

from gossamer.client import Client

pytestmark = [*needs_namespaces(), pytest.mark.long, only_lab]

UNIT = (DEPLOY / "gossamer.service").read_text().replace("%N", "gossamer")
INSTALLATION = ("python3 -m venv", "/opt/gossamer/bin/pip", "useradd")
TOKENS = "security.md", "Turn on tokens in a running mesh"


def blocks(page, heading):
    section = manual_page(page).read_text().partition(f"# {heading}\n")[2]
    return re.findall(r"```\w*\n(.*?)```", section.partition("\n## ")[0], re.DOTALL)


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

    def localize(self, text):
        text = re.sub(r"(?<![\w/])/(etc|var|backup)/", rf"{self.root}/\1/", text)
        text = text.replace("-o gossamer", "-o nobody")
        return text.replace("-g gossamer", f"-g {self.user.pw_gid}")

    def run(self, script):
        for line in self.localize(script).splitlines():
            if line.startswith("systemctl"):
                self.systemctl(line.split()[1])
            elif not line.startswith(INSTALLATION):
                setup = f"cd {self.root}; PATH={Path(sys.executable).parent}:$PATH"
                done = self.host.run("sh", "-c", f"{setup}; {line}", limit=120)
                if done.returncode:
                    raise StepFailed(f"{line}: {done.returncode}: {done.stderr[-1000:]}")

    def systemctl(self, action):
        if action in ("stop", "restart"):
            self.peer.process.terminate()
            assert self.peer.wait() == 0
        if action != "stop":
            flags = self.localize(re.search(r"ExecStart=\S+ run (.*)", UNIT)[1]).split()
            user = f"setpriv --reuid {self.user.pw_uid} --regid {self.user.pw_gid} --clear-groups"
            # The checkout may be in root's home directory.
            user += " --inh-caps +dac_read_search --ambient-caps +dac_read_search"
            environment = re.findall(r"Environment=(.*)", UNIT)
            program = [*user.split(), "env", *environment, *GOSSAMER]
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
    """Three deployed hosts; all run `orders`, and only the last runs `db`."""
    root = Path(lab.stack.enter_context(TemporaryDirectory()))
    root.chmod(0o755)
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
        machine.run(*blocks("deploy.md", "2. Start the peers"))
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
    tokens = blocks("security.md", "Create tokens")[0] + anonymous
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
            machine.run(*blocks("operations.md", "Back up"))
    record_property("rounds", results["ok"])
    for machine in machines:
        machine.peer.kill()
        shutil.rmtree(machine.root / "var")
    for machine in machines:
        machine.run(*blocks("operations.md", "Restore"))
    wait_for_services(machines, orders=3)
    for machine in machines:
        machine.run("timeout 90 sh -c 'until gossamer kv get mode | grep live; do sleep 1; done'")


def test_an_upgrade_with_a_wrong_key_stops_at_the_first_host(machines):
    first = machines[0]
    first.run("gossamer keygen wrong.key\ncp wrong.key /var/lib/gossamer/mesh.key")
    with pytest.raises(StepFailed, match=r"until gossamer ready.*: 124:"):
        first.run(*blocks("operations.md", "Upgrade"))
