"""The procedures of keys.md, credentials.md and threat-model.md, while services call each other.

An attached program calls `orders`, which calls `billing`. Both run in Gunicorn: `orders` embeds
peers with a read-only key file, and `billing` attaches to the peer of a host.
"""

import json
import os
import re
import secrets
import shutil
import signal
import ssl
import subprocess
import sys
import threading
from contextlib import ExitStack
from pathlib import Path
from tempfile import mkdtemp

import pytest
from manual import manual_page
from real.command_line import gossamer
from real.needed import outside_ci
from real.ports import free_address, free_port
from real.processes import eventually, meanwhile, peers_in, throughout

from gossamer.client import AttachedPeer

pytestmark = [pytest.mark.processes, pytest.mark.extras]

LIMIT = 90
# "Within seconds", on a busy machine.
SECONDS = 30
HOSTS = ("web-1", "web-2", "web-3")
APPLICATION = """
import json, os, pathlib
from flask import Flask
from gossamer import PeerConfig
from gossamer.client import AttachedPeer
from gossamer.contrib.flask import register
from gossamer.contrib.requests import session

def create(service, port):
    app = Flask(service)
    settings = json.loads(pathlib.Path(f"{service}.json").read_text())
    if service == "billing":
        os.environ.update(settings)
        register(app, AttachedPeer.from_env(), service, port=port)
        app.get("/")(lambda: "paid")
    else:
        client = session(register(app, PeerConfig(**settings), service, port=port))
        app.get("/")(lambda: client.get("http://billing/", timeout=60).text)
    with open(f"{service}.loaded", "a") as loaded:
        loaded.write(".")
    return app
"""


def section(page, heading):
    return manual_page(page).read_text().partition(f"# {heading}\n")[2].partition("\n#")[0]


def shell(script):
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    subprocess.run(["sh", "-ec", script], check=True, env={**os.environ, "PATH": path})


def write(name, text):
    Path("draft").touch(0o600)
    Path("draft").write_text(text)
    Path("draft").replace(name)


def publish_secret(*folders):
    """Swap `mesh.key` into these folders as the kubelet does, by renaming a link."""
    # Even root cannot replace a file with this name: that of a temporary file would be too long.
    name = "k" * 250
    for folder in map(Path, folders):
        if not folder.exists():
            folder.mkdir()
            (folder / "mesh.key").symlink_to(f"..data/{name}")
        version = Path(mkdtemp(dir=folder))
        shutil.copy("mesh.key", version / name)
        (folder / "..next").symlink_to(version.name)
        (folder / "..next").replace(folder / "..data")


def issue(directory):
    """Create a CA and the peers' certificate in a new directory, and return the CA."""
    command = section("security.md", "Create certificates").split("```")[1].removeprefix("sh")
    shell(f"mkdir {directory}; cd {directory}" + command.replace("10.0.0.7", "127.0.0.1"))
    return Path(directory, "ca.pem").read_text()


def install_certificate(directory):
    for suffix in ("pem", "key"):
        write(f"peer.{suffix}", Path(directory, f"web-1.{suffix}").read_text())


class Site:
    """The hosts and programs; they have their files in the working directory."""

    def __init__(self, stack, monkeypatch):
        self._stack, self._monkeypatch = stack, monkeypatch
        self._starter = stack.enter_context(peers_in(Path.cwd()))
        self.gossip = {host: free_address() for host in HOSTS}
        self.http = {host: free_address() for host in HOSTS}
        self.flags, self.variables, self.scheme = [], {}, "http"
        self.embedded = {"bind": "127.0.0.1:0", "join": [self.gossip[host] for host in HOSTS[:2]]}
        self.peers, self.servers, self.results = {}, {}, []
        self.token = self._program = self._session = None
        self._calling = threading.Lock()
        write("application.py", APPLICATION)

    def run(self, command, host="web-1", token=None):
        variables = {**self.variables, "GOSSAMER_TOKEN_FILE": None}
        variables["GOSSAMER_TOKEN"] = token or self.token
        return gossamer(*command.split(), http=f"{self.scheme}://{self.http[host]}", **variables)

    def do(self, command, host="web-1"):
        result = self.run(command, host)
        assert result.code == 0, result.err
        return result

    def restart_peers(self):
        for host in HOSTS:
            seeds = [f"--join={self.gossip[other]}" for other in self.peers if other != host]
            if host in self.peers:
                self.peers[host].process.terminate()
                self.peers[host].wait()
            flags = [f"--data-dir={host}", *seeds, *(flag.format(host) for flag in self.flags)]
            self.peers[host] = self._starter.start(
                host, *flags, bind=self.gossip[host], http=self.http[host]
            )
            eventually(lambda host=host: self.run("ready", host).code == 0, LIMIT)

    def deploy(self, service, settings):
        """Start or reload a server with two workers."""
        write(f"{service}.json", json.dumps(settings))
        write(f"{service}.loaded", "")
        if service in self.servers:
            self.servers[service].send_signal(signal.SIGHUP)
        else:
            port = free_port()
            arguments = "-w2", f"-b127.0.0.1:{port}", f"application:create({service!r}, {port})"
            server = subprocess.Popen([sys.executable, "-m", "gunicorn", *arguments])
            self.servers[service] = self._stack.enter_context(server)
            self._stack.callback(server.terminate)
        eventually(lambda: Path(f"{service}.loaded").read_text() == "..", LIMIT)

    def restart_clients(self, *schemes):
        from gossamer.contrib.requests import session

        # Two peers, since a restart on a busy machine can outlast a lease.
        urls = [f"{scheme}://{self.http[host]}" for host in HOSTS[:2] for scheme in schemes]
        variables = {**self.variables, "GOSSAMER_HTTP": ",".join(urls)}
        self.deploy("billing", variables)
        with self._monkeypatch.context() as patch:
            for name, value in variables.items():
                patch.setenv(name, value)
            program = self._stack.enter_context(AttachedPeer.from_env(first_wait=LIMIT))
        for service in ("orders", "billing"):
            program.wait_for(service, timeout=LIMIT)
        with self._calling:
            if self._program is not None:
                self._program.close()
            self._program, self._session = program, self._stack.enter_context(session(program))
            # requests would iterate over os.environ while a command in another thread changes it.
            self._session.trust_env = False

    def call(self):
        with self._calling:
            try:
                self.results.append(self._session.get("http://orders/", timeout=LIMIT).text)
            except Exception as error:  # noqa: BLE001 - the test shows it
                self.results.append(repr(error))
        return True

    def await_keys(self, pattern):
        """Wait until the table of `keys list`, without its heading, matches."""
        eventually(
            lambda: re.search(pattern, self.do("keys list").out.partition("\n")[2]),
            SECONDS,
            pause=0.5,
            what=pattern,
        )

    def await_accepted(self, key):
        self.await_keys(rf"(?m)^{key} +\w+ +\w+ +(\d+)/\1 ")

    def await_used(self, key):
        self.await_keys(rf"(?m)^{key} +\w+ +used +\S+ +(\d+)/\1 ")

    def await_only(self, key):
        def accepted():
            report = self.do("keys list --json").json()
            return {tuple(member["accepts"]) for member in report["members"]}

        self.await_keys(rf"\A{key} .*\n\Z")
        eventually(lambda: accepted() == {(key,)}, SECONDS)

    def write_tokens(self, *tokens, more=""):
        write("tokens.toml", f'[ops]\ntoken = {list(tokens)}\nscopes = ["all"]\n{more}')

    def await_refusal(self, token):
        for host in self.peers:
            eventually(lambda host=host: "not know" in self.run("info", host, token).err, SECONDS)

    def assert_clients_are_attached(self):
        """Outlast a lease, since cached lookups would hide a client that is locked out."""
        throughout(lambda: self.run("lookup billing").code == 0, 12, pause=0.5)
        self._program.kv.put("attached", "yes")

    def create_keys(self, *flags):
        gossamer("keygen", "mesh.key", *flags)
        shutil.copy("mesh.key", "web-1.key")
        shutil.copy("mesh.key", "web-3.key")
        Path("web-2.key").symlink_to("secret/mesh.key")
        publish_secret("secret")
        self.flags.append("--key-file={}.key")
        self.embedded["key_file"] = "secret/mesh.key"

    def create_tokens(self, more=""):
        self.token = secrets.token_hex(32)
        self.write_tokens(self.token, more=more)
        write("token", self.token)
        self.flags.append("--http-token-file=tokens.toml")
        self.variables["GOSSAMER_TOKEN_FILE"] = "token"

    def create_certificates(self):
        write("trusted.pem", issue("first"))
        install_certificate("first")
        self.flags += ["--http-cert=peer.pem", "--http-key=peer.key"]
        self.variables["GOSSAMER_CACERT"], self.scheme = "trusted.pem", "https"


def edit_secret(script):
    shell(script)
    publish_secret("secret")


def turn_on_encryption(site):
    site.create_keys("--plain")
    site.restart_peers()
    site.deploy("orders", site.embedded)
    site.await_accepted(1)
    site.do("keys use 1")
    edit_secret("sed -i 's/^use = .*/use = 1/' mesh.key")
    site.await_used(1)
    assert "a restart would undo" in site.run("keys remove plain").err  # one file is read-only
    site.await_only(1)
    assert "secret/mesh.key" in site.do("keys list").err
    edit_secret("sed -i 's/^plain = true/plain = false/' mesh.key")


def turn_on_tokens(site):
    site.create_tokens('[anonymous]\nscopes = ["all"]')
    site.restart_peers()
    site.restart_clients("http")
    site.write_tokens(site.token)


def turn_on_tls(site):
    site.create_certificates()
    site.restart_peers()
    site.assert_clients_are_attached()
    site.restart_clients("https")


def rotate_key(site):
    append, use, delete = re.findall(r"(?m)^\| `(.*?)`", section("keys.md", "Read-only key files"))

    def edit_everywhere(script):
        edit_secret(script)
        for host in ("web-1", "web-3"):
            write(f"{host}.key", Path("mesh.key").read_text())

    edit_everywhere(append)
    site.deploy("orders", site.embedded)  # the workers that end must not block the next step
    site.await_accepted(2)
    edit_everywhere(use)
    site.do("keys use 2")
    site.await_used(2)
    edit_everywhere(delete)
    site.await_only(2)


def rotate_token(site):
    old, new = site.token, secrets.token_hex(32)
    site.write_tokens(new, old)
    for host in site.peers:
        site.do("reload", host)
    write("token", new)
    site.token = new
    site.assert_clients_are_attached()
    site.write_tokens(new)
    site.await_refusal(old)


def change_ca(site):
    authority = issue("second")
    write("trusted.pem", Path("trusted.pem").read_text() + authority)
    install_certificate("second")
    renewed = Path("peer.pem").read_text()
    for host in site.peers:
        address = tuple(site.http[host].split(":"))
        eventually(lambda at=address: ssl.get_server_certificate(at) == renewed, SECONDS)
    write("trusted.pem", authority)
    site.restart_peers()  # so that every client needs a new connection


def remove_running_host(site):
    site.do("register db --id db-1 --address 127.0.0.3 --port 5432 --permanent", "web-3")
    del site.peers["web-3"]
    rotate_token(site)
    edit_secret("gossamer keygen --id 3 next.key; grep '^3 = ' next.key >> mesh.key")
    site.do("keys add next.key")
    site.await_keys(r"not accepted by web-3\n")
    site.do("keys use 3 --force")
    assert site.run("keys remove 2 --force").code == 1  # until the read-only file is edited
    eventually(lambda: site.run("forget web-3").code == 0, LIMIT, pause=0.5)
    site.await_only(3)
    edit_secret("sed -i '/^2 = /d; s/^use = 2/use = 3/' mesh.key")
    assert "db-1" in site.do("instances --host 127.0.0.3").out
    site.do("deregister db db-1")


@pytest.mark.parametrize("start", ["protected", pytest.param("open", marks=outside_ci)])
def test_no_call_fails_while_credentials_change(tmp_path, monkeypatch, start):
    monkeypatch.chdir(tmp_path)
    with ExitStack() as stack:
        site = Site(stack, monkeypatch)
        procedures = [rotate_key, change_ca, remove_running_host, Site.assert_clients_are_attached]
        if start == "open":
            procedures[:0] = turn_on_encryption, turn_on_tokens, turn_on_tls, rotate_token
        else:
            site.create_keys()
            site.create_tokens()
            site.create_certificates()
        site.restart_peers()
        site.deploy("orders", site.embedded)
        site.restart_clients(site.scheme)
        for procedure in procedures:
            with meanwhile({"calls": site.call}):
                procedure(site)
            assert set(site.results) == {"paid"}, procedure.__name__
            site.results.clear()
        for host in site.peers:
            info = site.do("info --json", host).json()
            assert info["failing"] == []
            assert info["security"].startswith("gossip is encrypted; HTTP needs a token; TLS until")
