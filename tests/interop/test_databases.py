"""The guide to databases works as written, with real PostgreSQL and Redis servers on two hosts."""

import os
import shlex
import shutil
import signal
import subprocess
import sys
from contextlib import suppress

import pytest
from manual import code_blocks, manual_page, named_files
from real.lab import open_network_lab
from real.namespaces import needs_namespaces
from real.needed import only_all
from real.processes import eventually
from vendors.eureka_programs import BUILD

SERVERS = BUILD / "database-servers/bin"
CLIENTS = BUILD / "database-clients"
pytestmark = [
    *needs_namespaces(),
    only_all,
    pytest.mark.skipif(not SERVERS.exists(), reason="needs `make -C tests/interop databases`"),
]

PAGE = manual_page("databases.md")
START_PEER, REGISTER_POSTGRES, START_REDIS_PEER = code_blocks(PAGE, "")
[LISTENER] = (block for block in code_blocks(PAGE, "python") if "do_connect" in block)
LIMIT = 60
# PostgreSQL refuses to run as root. This user still has access to root's files.
UNPRIVILEGED = "unshare --map-user=nobody"
SLOW_QUERIES = """
from database import engine

with engine.connect() as connection:
    connection.exec_driver_sql("SELECT pg_sleep(7)")
    print("outlasted the timeout")
    connection.exec_driver_sql("SELECT pg_sleep(600)")
"""


class Site:
    """The page's three hosts; commands get their addresses in place of the page's."""

    def __init__(self, lab):
        self.lab = lab
        self.first, self.second, self.app = lab.hosts(3)
        for name, source in named_files(PAGE).items():
            (self.app.directory / name).write_text(source)
        self.start(self.app, START_PEER)
        self.wait_for(self.app, "gossamer ready")
        for host in self.first, self.second:
            shutil.copy(self.app.directory / "mesh.key", host.directory)

    def _words(self, host, script):
        for number, known in enumerate([self.first, self.second, self.app], 5):
            script = script.replace(f"10.0.0.{number}", known.address)
        return "bash", "-ec", f"cd {shlex.quote(str(host.directory))}\n{script}"

    def run(self, host, script):
        result = host.run(*self._words(host, script))
        assert result.returncode == 0, result.stderr
        return result.stdout

    def wait_for(self, host, script):
        """Repeat a script until it succeeds."""
        words = self._words(host, script)
        eventually(lambda: host.run(*words).returncode == 0, LIMIT, pause=0.5, what=script)

    def start(self, host, script):
        """Run a script until the test ends; return a function that reads its output."""
        log = host.directory / f"{len(list(host.directory.glob('*.log')))}.log"
        with log.open("w") as output:
            command = [*host.prefix, *self._words(host, script)]
            process = subprocess.Popen(command, stdout=output, stderr=output, process_group=0)

        @self.lab.stack.callback
        def stop():
            with process, suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGINT)
            sys.stdout.write(f"--- {host.address}: {script}\n{log.read_text()[-3000:]}")

        return log.read_text

    def forward_dns(self):
        blocks = code_blocks(manual_page("dns.md"), "")
        [rule] = (block for block in blocks if block.startswith("server=/"))
        self.start(self.app, f"dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --{rule}")

    def wait_for_lookup(self, service, *hosts):
        def listed():
            table = self.run(self.app, f"gossamer lookup {service} || true")
            return tuple(host for host in (self.first, self.second) if f"{host.address}:" in table)

        eventually(lambda: listed() == hosts, LIMIT, pause=0.5)


@pytest.fixture
def site(tmp_path, monkeypatch):
    for folder in SERVERS, f"{sys.prefix}/bin":
        monkeypatch.setenv("PATH", str(folder), prepend=os.pathsep)
    monkeypatch.setenv("PYTHONPATH", str(CLIENTS), prepend=os.pathsep)
    monkeypatch.setenv("PYTHONUNBUFFERED", "1")
    monkeypatch.setenv("PGDATA", "data")
    with open_network_lab(tmp_path, trusted=False) as lab:
        yield Site(lab)


def wait_for_writes(output, host):
    """Wait until a host has taken four more writes in a row."""
    seen = len(output())

    def last_results():
        return [line.partition(":")[0] for line in output()[seen:].splitlines()[-4:]]

    eventually(lambda: last_results() == [f"ok {host.address}"] * 4, LIMIT)


def start_postgres(site, host):
    site.start(host, f"{UNPRIVILEGED} postgres -h '*' -k '' -c fsync=off")
    site.wait_for(host, "pg_isready -h localhost")


def start_postgres_pair(site):
    site.run(site.first, f"{UNPRIVILEGED} initdb --no-sync -U app -E UTF8")
    access = "host all app all trust\nhost replication app all trust\n"
    (site.first.directory / "data/pg_hba.conf").write_text(access)
    start_postgres(site, site.first)
    site.run(site.first, "createdb -h localhost -U app shop")
    site.run(site.second, "pg_basebackup -h 10.0.0.5 -U app -D data -R -c fast --no-sync")
    start_postgres(site, site.second)


@pytest.mark.parametrize("way", ["dns", "lookup"])
def test_postgres_writes_follow_a_switchover_and_a_vanished_primary(site, way):
    first, second, app = site.first, site.second, site.app
    if way == "dns":
        site.forward_dns()
    else:
        (app.directory / "database.py").write_text(named_files(PAGE)["database.py"] + LISTENER)
    start_postgres_pair(site)
    writer = site.start(app, "python write_rows.py")
    error = "FAILED failed to resolve" if way == "dns" else "FAILED no instance of db"
    eventually(lambda: error in writer(), LIMIT)
    site.run(app, REGISTER_POSTGRES)
    site.wait_for_lookup("db", first, second)
    wait_for_writes(writer, first)

    # The old primary is a replica before the promotion, so the pool could settle on it.
    site.run(first, f"{UNPRIVILEGED} pg_ctl stop; touch data/standby.signal")
    following = f"primary_conninfo = 'host={second.address} user=app'\n"
    (first.directory / "data/postgresql.auto.conf").write_text(following)
    start_postgres(site, first)
    site.wait_for_lookup("db", first, second)
    site.run(second, f"{UNPRIVILEGED} pg_ctl promote")
    wait_for_writes(writer, second)

    # A query that waits for its result sends nothing, so only keepalive can end it.
    reader = site.start(app, f"python -c {shlex.quote(SLOW_QUERIES)}")
    eventually(lambda: "outlasted the timeout" in reader(), LIMIT)
    wait_for_writes(writer, second)
    site.lab.cut([second], [first, app])
    site.run(first, f"{UNPRIVILEGED} pg_ctl promote")
    wait_for_writes(writer, first)
    eventually(lambda: "OperationalError" in reader(), LIMIT)
    site.wait_for_lookup("db", first)

    site.lab.heal()
    site.wait_for_lookup("db", first, second)  # nothing fences the old primary


def test_redis_writes_follow_a_switchover_and_a_vanished_primary(site):
    first, second, app = site.first, site.second, site.app
    site.forward_dns()
    [service] = code_blocks(PAGE, "toml")
    for host, role in (first, ""), (second, "--replicaof 10.0.0.5 6379"):
        site.start(host, f"redis-server --protected-mode no --shutdown-on-sigint now {role}")
        (host.directory / "services").mkdir()
        (host.directory / "services/cache.toml").write_text(service)
        site.start(host, START_REDIS_PEER)
        site.wait_for(host, "gossamer ready")
    site.wait_for(second, "redis-cli role | grep -qx connected")
    site.wait_for_lookup("cache", first)
    writer = site.start(app, "python write_keys.py")
    naive_writer = site.start(app, "grep -v retry_on_error write_keys.py | python")
    wait_for_writes(writer, first)
    wait_for_writes(naive_writer, first)

    site.run(first, "redis-cli failover")
    site.wait_for_lookup("cache", second)
    wait_for_writes(writer, second)
    assert "FAILED" not in writer()
    assert "read only replica" in naive_writer().splitlines()[-1]

    site.lab.cut([second], [first, app])
    site.run(first, "redis-cli replicaof no one")
    wait_for_writes(writer, first)
    site.wait_for_lookup("cache", first)

    site.lab.heal()
    site.wait_for_lookup("cache", first, second)  # nothing fences the old primary
