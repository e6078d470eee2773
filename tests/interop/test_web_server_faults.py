"""Real servers among mistakes and faults: listed exactly while they can serve."""

import json
import os
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from urllib.request import urlopen

import pytest
from real import processes
from real.needed import outside_ci, sampled
from real.ports import free_port
from real.web_servers import documented, filled_registry, servers_in

from gossamer import PeerConfig, run_in_thread

_LIMIT = 90
eventually = partial(processes.eventually, limit=_LIMIT, pause=0.05)

# The route evaluates an expression. The import waits before `register` while the file `importing`
# exists, and after it while `loading` exists.
_APPLICATION = """
import multiprocessing, os, time
from pathlib import Path
from flask import Flask, request
from gossamer import PeerConfig
from gossamer.client import attach
from gossamer.contrib.flask import register

Path(f"importing-{{os.getpid()}}").touch()
while os.path.exists("importing"):
    time.sleep(0.05)
app = Flask(__name__)
register(app, {peer}, {service!r}, port={port}, {fields})
Path(f"imported-{{os.getpid()}}").touch()
while os.path.exists("loading"):
    time.sleep(0.05)

def terminate_child():
    forking = multiprocessing.get_context("fork")
    started = forking.Event()
    child = forking.Process(target=lambda: (started.set(), time.sleep(1)))
    child.start(), started.wait(), child.terminate(), child.join()

@app.post("/")
def evaluate():
    peer = request.environ["gossamer.peer"]
    peer.choose("payments")
    return [eval(request.get_data())]
"""
_ASGI_EVALUATES = """
@app.post("/")
async def evaluate(request: Request) -> list[str]:
    return [eval(await request.body(), {"peer": request.app.state.peer})]
"""


class Shop:
    """The application, and the processes that load it."""

    def __init__(self, registry, directory, start):
        self.registry, self.directory, self.start = registry, directory, start
        self.port, self.http = free_port(), f"127.0.0.1:{free_port()}"
        self.service = f"shop{self.port}"
        self.id = f"{self.service}-127.0.0.1-{self.port}"
        self.seed = "{}:{}".format(*registry.address)

    def write(self, peer=None, fields="", settings=""):
        peer = peer or f"PeerConfig(bind='127.0.0.1:0', join=[{self.seed!r}], {settings})"
        text = _APPLICATION.format(peer=peer, service=self.service, port=self.port, fields=fields)
        (self.directory / "shop.py").write_text(text)

    def serve(self, *options):
        bind = f"127.0.0.1:{self.port}"
        self.server = self.start("gunicorn", "shop:app", "-b", bind, "-t", "120", *options)

    @contextmanager
    def host_peer(self, **settings):
        config = PeerConfig(bind="127.0.0.1:0", http=self.http, join=[self.seed], **settings)
        with run_in_thread(config) as peer:
            peer.joined(_LIMIT)
            yield peer

    def evaluate(self, expression):
        with urlopen(f"http://127.0.0.1:{self.port}/", expression.encode(), _LIMIT) as response:
            return json.load(response)[0]

    def call_documented_view(self):
        with urlopen(f"http://127.0.0.1:{self.port}/payments", timeout=_LIMIT) as response:
            assert json.load(response) == ["127.0.0.1"]

    def replace_worker(self, *, reload):
        old = self.evaluate("os.getpid()")
        os.kill(*((self.server.pid, signal.SIGHUP) if reload else (old, signal.SIGTERM)))
        eventually(lambda: self.evaluate("os.getpid()") != old and not _is_running(old))

    def await_imports(self, count, stage="imported"):
        eventually(lambda: len(list(self.directory.glob(f"{stage}-*"))) >= count)

    def statuses(self):
        return [instance.status for instance in self.registry.lookup(self.service, all=True)]

    @contextmanager
    def under_traffic(self, request=None):
        """Call the server whenever it is listed; no call may fail."""
        request = request or partial(self.evaluate, "1")

        def call():
            while not done.wait(0.05):
                if self.registry.lookup(self.service):
                    request()

        done = threading.Event()
        with ThreadPoolExecutor() as pool:
            calls = pool.submit(call)
            try:
                yield
            finally:
                done.set()
            calls.result()

    def becomes(self, *statuses):
        eventually(lambda: self.statuses() == [*statuses], what=f"{statuses}: see {self.directory}")

    def stays(self, *statuses):
        """For longer than a step of the reconciliation loop."""
        for _ in range(30):
            assert self.statuses() == [*statuses]
            time.sleep(0.05)

    def keepers(self, session=None):
        pids = []
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                is_ours = os.getsid(int(process.name)) == (session or self.server.pid)
                if is_ours and b"gossamer keeper" in (process / "cmdline").read_bytes():
                    pids.append(int(process.name))
        return pids


def _is_running(pid):
    return Path(f"/proc/{pid}").exists()


@pytest.fixture(scope="module")
def registry():
    with filled_registry() as peer:
        yield peer


@pytest.fixture
def shop(registry, tmp_path):
    with servers_in(tmp_path) as start:
        yield Shop(registry, tmp_path, start)


def test_a_double_start(shop):
    program = documented("asgi", shop.service, str(shop.port), shop.seed)
    (shop.directory / "shop.py").write_text(program)
    command = "uvicorn", "shop:app", "--port", str(shop.port)
    shop.start(*command)
    shop.becomes("UP")
    before = list(shop.registry.lookup(shop.service))
    second = shop.start(*command)
    with shop.under_traffic(shop.call_documented_view):
        while second.poll() is None:
            shop.stays("UP")
    assert list(shop.registry.lookup(shop.service)) == before


@pytest.mark.parametrize("fields", ["", pytest.param("check=lambda: True", marks=outside_ci)])
def test_a_slow_import(shop, fields):
    (shop.directory / "loading").touch()
    shop.write(fields=fields)
    shop.serve()
    shop.await_imports(1)
    with shop.under_traffic():
        shop.becomes("STARTING")
        shop.stays("STARTING")
        (shop.directory / "loading").unlink()
        shop.becomes("UP")
        shop.stays("UP")
    assert shop.evaluate("1")


def test_celery_and_a_script_import_the_application(shop):
    shop.write()
    tasks = "import celery, shop\napp = celery.Celery(broker='memory://')"
    (shop.directory / "tasks.py").write_text(tasks)
    (shop.directory / "script.py").write_text("import shop, time\ntime.sleep(300)")
    shop.start("celery", "-A", "tasks", "worker", "-P", "solo")
    shop.await_imports(1)
    assert shop.statuses() == []
    shop.start("script")
    shop.await_imports(2)
    shop.serve()
    with shop.under_traffic():
        shop.becomes("UP")
        shop.stays("UP")
    shop.server.terminate()
    shop.server.wait(_LIMIT)
    shop.becomes()
    shop.stays()


def test_a_rotated_token(shop):
    old, new, file = "a" * 32, "b" * 33, shop.directory / "tokens.toml"

    def allow(*tokens):
        file.touch(0o600)
        file.write_text(f"[shop]\ntoken = {[*tokens]}\nscopes = ['read', 'register:*']")

    allow(old, new)
    with shop.host_peer(http_token_file=file) as host, shop.under_traffic():
        shop.write(f"attach({shop.http!r}, token={old!r})")
        shop.serve()
        shop.becomes("UP")
        shop.write(f"attach({shop.http!r}, token={new!r})")
        shop.replace_worker(reload=True)
        allow(new)
        host.reload()
        shop.stays("UP")
        shop.write(f"attach({shop.http!r}, token={new!r})", "weight=7")
        shop.replace_worker(reload=True)
        eventually(lambda: host.find(shop.service, shop.id).weight == 7)
        assert shop.statuses() == ["UP"]


def test_a_peer_that_is_absent_at_the_start(shop):
    """Then the peer and the keeper both go, and the application's decisions survive them."""
    shop.write(f"attach({shop.http!r})")
    shop.serve()
    shop.await_imports(1)
    names = f"{shop.service!r}, {shop.id!r}"

    def is_attached():
        with suppress(OSError):
            return shop.evaluate("peer.condition().joined")

    with shop.host_peer():
        with shop.under_traffic():
            shop.becomes("UP")
            shop.stays("UP")
        shop.evaluate(f"peer.register_or_replace(peer.find({names}).change(weight=5))[1]")
        shop.evaluate(f"peer.report({names}, 'DOWN').id")
    os.kill(*shop.keepers(), signal.SIGKILL)
    shop.registry.deregister(shop.service, shop.id)
    with shop.host_peer():
        shop.becomes("DOWN")
        assert shop.registry.find(shop.service, shop.id).weight == 5
        eventually(is_attached)
        shop.evaluate(f"peer.deregister({names}).id")
        shop.becomes()
        shop.stays()


def test_a_worker_reaches_the_peer_after_its_keeper(shop):
    """Each process retries on its own schedule; a worker without a peer finds no service."""
    shop.write(f"attach({shop.http!r})")
    shop.serve("-w", "2")
    shop.await_imports(2)
    worker = int(next(shop.directory.glob("imported-*")).name.removeprefix("imported-"))
    os.kill(worker, signal.SIGSTOP)
    with shop.host_peer(), shop.under_traffic():
        eventually(shop.statuses)
        shop.stays("STARTING")
        os.kill(worker, signal.SIGCONT)
        shop.becomes("UP")
        shop.stays("UP")


@outside_ci
def test_a_reload_replaces_what_a_recycled_worker_keeps(shop):
    shop.write(fields="id=str(os.getpid())")
    shop.serve()
    shop.becomes("UP")
    shop.evaluate(f"peer.report({shop.service!r}, str(os.getpid()), 'DOWN').id")
    shop.replace_worker(reload=False)
    shop.becomes("DOWN")
    shop.replace_worker(reload=True)
    shop.becomes("UP")
    shop.registry.set_status(shop.service, str(shop.evaluate("os.getpid()")), "OUT_OF_SERVICE")
    former, shop.service = shop.service, "renamed"
    shop.write()
    shop.replace_worker(reload=True)
    shop.becomes("OUT_OF_SERVICE")
    eventually(lambda: not shop.registry.knows(former))
    assert len(shop.keepers()) == 1


@outside_ci
def test_a_forked_child_and_a_last_request(shop):
    shop.write()
    shop.serve("--reuse-port")
    shop.becomes("UP")
    shop.evaluate("terminate_child()")
    shop.stays("UP")
    with ThreadPoolExecutor() as pool:
        slow = "Path('busy').touch() or time.sleep(4) or peer.kv.put('last', 'request').key"
        response = pool.submit(shop.evaluate, slow)
        eventually((shop.directory / "busy").exists)
        shop.server.terminate()
        assert response.result() == "last"
    eventually(lambda: shop.registry.kv.get("last"))


@outside_ci
def test_two_workers_with_one_name_and_many_open_files(shop):
    shop.write(settings="name='web-1'")
    file = shop.directory / "shop.py"
    many = "import os, resource\nresource.setrlimit(resource.RLIMIT_NOFILE, (2048, 2048))\n"
    file.write_text(f"{many}[os.dup(2) for _ in range(1100)]\n{file.read_text()}")
    shop.serve("-w", "2")
    shop.await_imports(2)
    shop.becomes("UP")
    assert shop.registry.find(shop.service, shop.id).owner.startswith("web-1-keeper-shop")
    asked = shop.registry.query("load", service=shop.service, timeout=30).no_handler
    assert [name.split("-")[:2] for name in asked if "keeper" not in name] == [["web", "1"]] * 2
    assert "web-1" in asked
    shop.registry.set_status(shop.service, shop.id, "OUT_OF_SERVICE")
    shop.stays("OUT_OF_SERVICE")


@outside_ci
def test_a_new_master_takes_over_without_a_gap(shop):
    """Gunicorn's SIGUSR2 starts a second master, which has its own keeper."""
    shop.write()
    (shop.directory / "serve.py").write_text("from gunicorn.app.wsgiapp import run\nrun()")
    shop.server = shop.start("serve", "shop:app", "-b", f"127.0.0.1:{shop.port}")
    shop.becomes("UP")
    (shop.directory / "loading").touch()
    shop.server.send_signal(signal.SIGUSR2)
    shop.await_imports(2)
    shop.stays("UP")
    (shop.directory / "loading").unlink()
    shop.stays("UP")
    shop.server.terminate()
    while shop.server.poll() is None:
        shop.stays("UP")
    shop.stays("UP")


@outside_ci
@pytest.mark.parametrize(
    ("take_out", "put_back"),
    [
        ("peer.begin_maintenance('disk')", "peer.end_maintenance()"),
        ("peer.set_status({!r}, {!r}, 'OUT_OF_SERVICE').id", "peer.clear_status({!r}, {!r}).id"),
    ],
    ids=["maintenance", "override"],
)
def test_a_new_master_stays_out_of_service(shop, take_out, put_back):
    shop.write()
    (shop.directory / "serve.py").write_text("from gunicorn.app.wsgiapp import run\nrun()")
    shop.server = shop.start("serve", "shop:app", "-b", f"127.0.0.1:{shop.port}")
    shop.becomes("UP")
    shop.evaluate(take_out.format(shop.service, shop.id))
    shop.becomes("OUT_OF_SERVICE")
    shop.server.send_signal(signal.SIGUSR2)
    shop.await_imports(2)
    shop.stays("OUT_OF_SERVICE")
    shop.server.terminate()
    eventually(lambda: len(shop.keepers()) == 1)
    shop.stays("OUT_OF_SERVICE")
    shop.evaluate(put_back.format(shop.service, shop.id))
    shop.becomes("UP")


class TwoMasters:
    """Gunicorn as a daemon, which SIGWINCH needs; each release has its number in `metadata`."""

    def __init__(self, shop, peer, options):
        self._shop, self._peer, self._options = shop, peer, options

    def start(self):
        shop = self._shop
        shop.write(self._peer, "metadata={'v': '1'}, linger=0")
        (shop.directory / "serve.py").write_text("from gunicorn.app.wsgiapp import run\nrun()")
        options = "--daemon", "--pid", "pid", "--error-logfile", "log", "--capture-output"
        shop.start("serve", "shop:app", "-b", f"127.0.0.1:{shop.port}", *options, *self._options)
        shop.becomes("UP")
        self.old = self._read_pid("pid")
        self._session = os.getsid(self.old)

    def upgrade(self):
        self._shop.write(self._peer, "metadata={'v': '2'}, linger=0,")  # another size, for pyc
        os.kill(self.old, signal.SIGUSR2)
        self.new = self._read_pid("pid.2")

    def _read_pid(self, name):
        file = self._shop.directory / name
        eventually(lambda: file.exists() and file.read_text())
        return int(file.read_text())

    def keepers(self):
        return self._shop.keepers(session=self._session)

    def instance(self):
        return self._shop.registry.find(self._shop.service, self._shop.id)


@pytest.fixture
def masters(shop, request):
    """The parameter has Gunicorn's options, and perhaps the word `attach`."""
    options = request.param.removeprefix("attach").split()
    is_attached = request.param.startswith("attach")
    masters = TwoMasters(shop, f"attach({shop.http!r})" if is_attached else None, options)
    with shop.host_peer():
        masters.start()
        group = os.getpgid(masters.old)
        try:
            yield masters
        finally:
            with suppress(ProcessLookupError):
                os.killpg(group, signal.SIGKILL)


@pytest.mark.parametrize("masters", sampled(["", "attach", "--preload"], in_ci=[""]), indirect=True)
@pytest.mark.parametrize("how", sampled(["override", "peer.drain"], in_ci=["override"]))
def test_a_server_stays_drained_if_the_old_master_stops_early(shop, masters, how):
    if how == "override":
        shop.registry.set_status(shop.service, shop.id, "OUT_OF_SERVICE")
    else:
        shop.evaluate("peer.drain()")
    statuses = ["OUT_OF_SERVICE"] if how == "override" else []
    shop.becomes(*statuses)
    (shop.directory / "importing").touch()
    os.kill(masters.old, signal.SIGUSR2)
    shop.await_imports(2, "importing")
    os.kill(masters.old, signal.SIGTERM)
    eventually(lambda: not _is_running(masters.old))
    shop.stays(*statuses)
    (keeper,) = masters.keepers()
    (shop.directory / "importing").unlink()
    while _is_running(keeper):
        shop.stays(*statuses)
    shop.stays(*statuses)
    assert shop.evaluate("1")


@pytest.mark.parametrize("masters", sampled(["", "attach"], in_ci=[]), indirect=True)
@pytest.mark.parametrize("stage", ["importing", "loading"])
@pytest.mark.parametrize("stop", [signal.SIGTERM, signal.SIGWINCH], ids=lambda stop: stop.name)
def test_a_server_gets_no_calls_while_only_a_release_that_hangs_is_left(shop, masters, stage, stop):
    def gets_calls():
        instance = masters.instance()
        return instance.status == "UP" and not instance.failing

    (keeper,) = masters.keepers()
    (shop.directory / stage).touch()
    os.kill(masters.old, signal.SIGUSR2)
    shop.await_imports(2, *[stage] * (stage == "importing"))
    os.kill(masters.old, stop)
    eventually(lambda: not gets_calls())
    (shop.directory / stage).unlink()
    if stop == signal.SIGTERM:
        eventually(lambda: not _is_running(keeper))
    else:
        assert shop.evaluate("1")
    # A mark that the old keeper had left behind would last for 30 s.
    eventually(gets_calls, limit=10)


@pytest.mark.parametrize("masters", sampled(["", "attach"], in_ci=[]), indirect=True)
def test_a_rollback_restores_the_fields_of_the_old_release(shop, masters):
    shop.evaluate(f"peer.report({shop.service!r}, {shop.id!r}, 'DOWN').id")
    masters.upgrade()
    eventually(lambda: masters.instance().metadata == {"v": "2"})
    shop.becomes("UP")
    os.kill(masters.new, signal.SIGTERM)
    eventually(lambda: masters.instance().metadata == {"v": "1"})
    shop.stays("UP")
    assert masters.instance().metadata == {"v": "1"}


@pytest.mark.parametrize("masters", sampled(["", "attach"], in_ci=[]), indirect=True)
def test_an_old_master_without_workers_marks_nothing(shop, masters):
    masters.upgrade()
    eventually(lambda: masters.instance().metadata == {"v": "2"})
    for number in (signal.SIGWINCH, signal.SIGTERM):
        os.kill(masters.old, number)
        for _ in range(3):
            shop.stays("UP")
            assert not masters.instance().failing_reason
    eventually(lambda: len(masters.keepers()) == 1)
    assert masters.instance().metadata == {"v": "2"}


@outside_ci
@pytest.mark.parametrize("helper", ["asgi", "wsgi"])
def test_uvicorn_keeps_a_report_with_a_further_worker_but_not_at_a_reload(shop, helper):
    shop.write()
    if helper == "asgi":
        program = documented("asgi", shop.service, str(shop.port), shop.seed)
        (shop.directory / "shop.py").write_text(program + _ASGI_EVALUATES)
    options = "--workers", "2", "--timeout-worker-healthcheck", "90"
    interface = "--interface", "wsgi" if helper == "wsgi" else "auto"
    server = shop.start("uvicorn", "shop:app", "--port", str(shop.port), *options, *interface)

    def workers():
        asked = shop.registry.query("load", service=shop.service, timeout=30).no_handler
        return {name for name in asked if "keeper" not in name}

    shop.becomes("UP")
    eventually(lambda: len(workers()) == 2)
    shop.evaluate(f"peer.report({shop.service!r}, {shop.id!r}, 'OUT_OF_SERVICE').id")
    shop.becomes("OUT_OF_SERVICE")
    for number, count in ((signal.SIGTTIN, 3), (signal.SIGTTOU, 2)):
        server.send_signal(number)
        eventually(lambda count=count: len(workers()) == count)
        shop.stays("OUT_OF_SERVICE")
        shop.stays("OUT_OF_SERVICE")
    server.send_signal(signal.SIGHUP)
    shop.becomes("UP")


@outside_ci
def test_hypercorn_on_trio(shop):
    program = documented("asgi", shop.service, str(shop.port), shop.seed)
    (shop.directory / "shop.py").write_text(program)
    server = shop.start("hypercorn", "shop:app", "-k", "trio", "-b", f"127.0.0.1:{shop.port}")
    shop.becomes("UP")
    shop.call_documented_view()
    server.terminate()
    shop.becomes()


@outside_ci
@pytest.mark.skipif(find_spec("gevent") is None, reason="needs gevent")
def test_gevent_with_a_check(shop):
    with shop.host_peer():
        shop.write(f"attach({shop.http!r})", "check=lambda: True")
        shop.serve("-k", "gevent")
        shop.becomes("UP")
        shop.replace_worker(reload=True)
        shop.stays("UP")
        shop.server.terminate()
        shop.becomes()
