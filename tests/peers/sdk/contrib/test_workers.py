"""A helper's handle works in every process of a project, and none of them ends as `dead`."""

import os
import signal
import subprocess
import sys

import pytest

pytest.importorskip("django")

from real.http_services import http_services
from real.needed import needs, sampled
from real.ports import free_port
from real.processes import eventually
from real.web_servers import servers_in

from gossamer import PeerConfig, run_in_thread
from gossamer.peers.model import is_generated_name

pytestmark = [pytest.mark.extras, pytest.mark.processes, pytest.mark.long]

_CONFIG = 'PeerConfig(bind="127.0.0.1:0", join=[os.environ["SEED"]])'
_DJANGO = {
    "shop/__init__.py": "",
    "shop/settings.py": 'SECRET_KEY = "x"\nROOT_URLCONF = "shop.urls"\nALLOWED_HOSTS = ["*"]\n',
    "shop/urls.py": "urlpatterns = []\n",
    "shop/wsgi.py": f"""
import os
from django.core.wsgi import get_wsgi_application
from gossamer import PeerConfig
from gossamer.contrib.django import register

port = int(os.environ.get("PORT", 1))
application = register(get_wsgi_application(), {_CONFIG}, "shop", port=port, status="UP")
""",
    "shop/calls.py": """
from gossamer.contrib.django import peer
from gossamer.contrib.requests import session

client = session(peer)

def call(_=None):
    print("status %d" % client.get("http://orders/", timeout=30).status_code, flush=True)
""",
    "shop/tasks.py": """
from celery import Celery
from shop import calls

folders = dict.fromkeys(["data_folder_in", "data_folder_out", "control_folder"], "queue")
app = Celery(broker="filesystem://", broker_transport_options=folders)
call = app.task(calls.call)
""",
}
_FLASK = f"""
import os
from flask import Flask
from gossamer import PeerConfig
from gossamer.contrib.flask import register

peer = register(Flask(__name__), {_CONFIG}, "shop", port=1)

def call(_=None):
    print("instances", len(peer.lookup("orders")), flush=True)
"""
_WITH_DIRECTORY = f"""
import os
from flask import Flask
from gossamer import PeerConfig
from gossamer.contrib.flask import register

app = Flask(__name__)
register(app, {_CONFIG}.merge(data_dir="state"), "shop", port=1)
"""


@pytest.fixture
def seed(tmp_path, monkeypatch):
    """A peer that lists `orders`, and the projects in the working directory."""
    for name, text in {**_DJANGO, "web.py": _FLASK, "queue/.keep": ""}.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    monkeypatch.chdir(tmp_path)
    config = PeerConfig(name="seed", bind="127.0.0.1:0", protocol={"left_for": 600})
    with run_in_thread(config) as peer:
        monkeypatch.setenv("SEED", "{}:{}".format(*peer.address))
        monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "shop.settings")
        monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
        with http_services("o1") as (orders,):
            peer.register("orders", port=orders.port)
            yield peer


def python(*arguments):
    command = [sys.executable, *arguments]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    return done.stdout + done.stderr


def shell(program):
    return python("-m", "django", "shell", "-c", program)


def final_statuses(seed):
    def statuses():
        return [member.status for member in seed.members() if member.name != "seed"]

    eventually(lambda: {*statuses()} <= {"left", "dead"}, 30)
    return statuses()


def test_a_django_command_calls_by_name_and_registers_nothing(seed):
    program = """
import logging
from shop.calls import call
logging.getLogger("django").handlers = ours = [logging.NullHandler()]
call()
print("same handlers", logging.getLogger("django").handlers == ours[:1] != [])
"""
    assert "status 200\nsame handlers True" in shell(program)
    assert final_statuses(seed) == ["left"]
    assert not [event for event in seed.events() if event.service == "shop"]


def test_the_name_of_a_commands_peer_tells_others_that_it_will_not_return(seed):
    shell("from shop.calls import call; call()")
    (name,) = (member.name for member in seed.members() if member.name != "seed")
    assert is_generated_name(name)  # so it blocks no key rotation


@pytest.mark.parametrize(
    ("name", "digits"),
    [("w" * 119, 8), ("w" * 120, 1), ("é" * 60, 1)],
    ids=["fits", "too-long", "too-many-bytes"],
)
def test_a_process_id_is_padded_only_if_the_name_has_room(seed, tmp_path, name, digits):
    program = _FLASK.replace("PeerConfig(", f"PeerConfig(name={name!a}, ")
    (tmp_path / "web.py").write_text(program)
    output = python("-c", "import os, web; os.wait() if os.fork() else web.call()")
    assert "instances 1" in output
    (guest,) = (member.name for member in seed.members() if member.name not in ("seed", name))
    pid = int(guest.rpartition("-")[2])
    assert guest == f"{name}-{pid:0{digits}}"


def test_a_django_project_without_register_is_told_where_it_belongs(seed, tmp_path):
    (tmp_path / "shop/wsgi.py").write_text("")
    assert "register has not been called in shop.wsgi" in shell("import shop.calls as c; c.call()")


def test_runserver_registers_after_its_checks_have_used_the_handle(seed, tmp_path, monkeypatch):
    port = free_port()
    monkeypatch.setenv("PORT", str(port))
    (tmp_path / "shop/urls.py").write_text("from shop.calls import call\ncall()\nurlpatterns = []")
    with (tmp_path / "shop/settings.py").open("a") as settings:
        settings.write('WSGI_APPLICATION = "shop.wsgi.application"')
    with servers_in(tmp_path) as start:
        start("django", "runserver", "--noreload", str(port))
        assert seed.wait_for("shop", timeout=60)[0].port == port


def test_celery_tasks_call_by_name_with_the_handle_of_django(seed, tmp_path):
    python("-c", "from shop.tasks import call; call.delay(); call.delay()")
    with servers_in(tmp_path) as start:
        worker = start("celery", "-A", "shop.tasks", "worker", "-c1", "--max-tasks-per-child=1")
        log = tmp_path / "servers.log"
        eventually(lambda: log.read_text().count("status 200") == 2, 90)
        worker.terminate()
        worker.wait(60)
    assert final_statuses(seed) == ["left"] * 2
    assert not seed.knows("shop")


_FLASK_TASKS = """
from celery import Celery
import web

folders = dict.fromkeys(["data_folder_in", "data_folder_out", "control_folder"], "queue")
app = Celery(broker="filesystem://", broker_transport_options=folders)
call = app.task(web.call)
"""


@pytest.mark.parametrize("send", [pytest.param(os.kill, marks=pytest.mark.outside_ci), os.killpg])
def test_the_last_children_of_celery_leave_the_mesh(seed, tmp_path, send):
    """systemd and `timeout` signal the children too."""
    (tmp_path / "jobs.py").write_text(_FLASK_TASKS)
    python("-c", "from jobs import call; call.delay(); call.delay()")
    with servers_in(tmp_path) as start:
        worker = start("celery", "-A", "jobs", "worker", "-c2")
        log = tmp_path / "servers.log"
        eventually(lambda: log.read_text().count("] 1\n") == 2, 90)
        send(worker.pid, signal.SIGTERM)
        assert set(final_statuses(seed)) == {"left"}


@needs("redis-server")
@pytest.mark.parametrize("job", ["web.call", "shop.calls.call"])
def test_rq_jobs_leave_the_mesh(seed, tmp_path, job):
    url = f"unix://{tmp_path}/redis"
    with (tmp_path / "shop/calls.py").open("a") as calls:
        calls.write("import django; django.setup()")
    command = ["redis-server", "--port", "0", "--save", "", "--unixsocket", "redis"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as redis:
        try:
            eventually((tmp_path / "redis").exists, 30)
            queue = f"rq.Queue(connection=redis.from_url({url!r}))"
            python("-c", f"import redis, rq; [{queue}.enqueue({job!r}) for _ in range(3)]")
            output = python("-m", "rq.cli", "worker", "--burst", "--url", url)
        finally:
            redis.terminate()
    assert output.count("instances 1") + output.count("status 200") == 3, output
    assert final_statuses(seed) == ["left"] * 3


_POOL = """
import multiprocessing
from shop.calls import call
with multiprocessing.get_context("fork").Pool(1, maxtasksperchild=2) as pool:
    pool.map(call, range(3), chunksize=1)
"""


def test_the_workers_of_a_pool_leave_when_they_are_recycled_or_terminated(seed):
    assert shell(_POOL).count("status 200") == 3
    assert final_statuses(seed) == ["left"] * 2


_STUCK = """
import ctypes, multiprocessing, sys
from shop.calls import call

def hang(connection):
    call()
    connection.send(None)
    libc, mutex = ctypes.CDLL(None), ctypes.create_string_buffer(64)
    libc.pthread_mutex_lock(mutex)
    libc.pthread_mutex_lock(mutex)

ours, theirs = multiprocessing.Pipe()
worker = multiprocessing.get_context("fork").Process(target=hang, args=(theirs,))
worker.start()
ours.recv()
worker.join(0.5)
worker.terminate()
worker.join(30)
print("alive", worker.is_alive())
worker.kill()
"""


def test_terminate_still_ends_a_worker_that_hangs_outside_python(seed):
    assert "alive False" in shell(_STUCK)
    assert final_statuses(seed) == ["left"]


_SLOW_LEAVE = """
import multiprocessing, os, signal, threading, time
from gossamer import ThreadedPeer
from shop.calls import call

def work():
    call()
    close = ThreadedPeer.close

    def close_slowly(peer):
        time.sleep(1.5)
        close(peer)

    ThreadedPeer.close = close_slowly
    threading.Timer(0.2, os.kill, (os.getpid(), signal.SIGTERM)).start()
    {}

worker = multiprocessing.get_context("fork").Process(target=work)
worker.start()
worker.join()
"""


@pytest.mark.parametrize("meanwhile", ["os._exit(0)", "time.sleep(60)"])
def test_sigterm_waits_for_a_peer_that_is_leaving(seed, meanwhile):
    """A `Pool` tells its workers to exit, and terminates them at the same moment."""
    assert "status 200" in shell(_SLOW_LEAVE.format(meanwhile))
    assert final_statuses(seed) == ["left"]


_FACTORY = """
import os, threading
from flask import Flask
from gossamer import PeerConfig
from gossamer.contrib.flask import register

def create_app(service="shop", **settings):
    app = Flask(__name__)
    config = PeerConfig(join=[os.environ["SEED"]], **{"bind": "127.0.0.1:0"} | settings)
    return register(app, config, service, port=1, check=lambda: bool(app))

def threads():
    names = [thread.name for thread in threading.enumerate()]
    return sum(name.startswith(("gossamer watches", "gossamer counts")) for name in names)
"""


@pytest.mark.parametrize(
    "first",
    ["", pytest.param("import gossamer.testing", marks=pytest.mark.outside_ci)],
    ids=["started", "held"],
)
def test_equal_calls_of_a_factory_share_one_peer(seed, first):
    program = """
names = {create_app(data_dir="state").name for _ in range(70)}
print(len(names), "peer,", threads(), "threads")
print("another service:", create_app("admin").name in names)
create_app(data_dir="state").close()
print("after close:", create_app(data_dir="state").is_running)
"""
    output = python("-c", first + _FACTORY + program)
    for line in ("1 peer, 2 threads", "another service: False", "after close: True"):
        assert line in output.splitlines(), output


def test_only_a_server_takes_the_ports_and_the_directory(seed):
    address = f"127.0.0.1:{free_port()}"
    http = f"127.0.0.1:{free_port()}"
    settings = {"bind": address, "advertise": address, "http": http, "data_dir": "state"}
    program = f"""
from celery import Celery

def work():
    handles = [create_app(**{settings}) for _ in range(3)]
    print("before use:", threads())
    print("instances:", [len(peer.wait_for("orders", timeout=60)) for peer in handles], threads())

Celery().task(work).apply(throw=True)
script = create_app(**{settings})
print("script:", len(script.wait_for("orders", timeout=60)), script.config.data_dir)
"""
    with run_in_thread(PeerConfig(**settings)):
        output = python("-c", _FACTORY + program)
    assert "before use: 0\ninstances: [1, 1, 1] 1\n" in output
    assert "script: 1 None\n" in output


@pytest.mark.parametrize("options", sampled(["-w2", "-w2 --preload"], in_ci=["-w2"]))
def test_workers_that_share_a_directory_are_told_to_run_a_peer(seed, tmp_path, options):
    (tmp_path / "stored.py").write_text(_WITH_DIRECTORY)
    output = python("-m", "gunicorn", *options.split(), "-b", "127.0.0.1:0", "stored:app")
    assert "state is in use by another peer" in output
    assert "join a peer with a disk: gossamer run --data-dir DIR" in output


def in_task(body):
    """Return the output of statements that a task worker runs, with `create_app` defined."""
    task = (
        f"import celery\ndef work(): exec({body!r})\ncelery.Celery().task(work).apply(throw=True)"
    )
    return python("-c", _FACTORY + task)


def test_a_task_worker_registers_if_its_status_is_up(seed):
    body = """
config = PeerConfig(bind="127.0.0.1:0", join=[os.environ["SEED"]], region="eu")
peer = register(Flask("jobs"), config, "jobs", port=1, status="UP")
print("instances:", len(peer.lookup("jobs")), "in", peer.region)
"""
    assert "instances: 1 in eu" in in_task(body)


@pytest.mark.parametrize(
    ("helper", "call"),
    [
        ("flask", 'register(Flask("shop"), config, "shop", port=1)'),
        ("django", 'register(Flask("shop"), config, "shop", port=1)'),
        ("asgi", 'lifespan(config, "shop", port=1)'),
    ],
)
def test_a_task_worker_names_the_settings_that_it_ignores_once(seed, helper, call):
    body = f"""
from gossamer.contrib import {helper}
shared = PeerConfig.local(name="shop", zone="a", region="eu", log_level="debug")
whole = shared.merge(
    http="127.0.0.1:0", dns="127.0.0.1:0", data_dir="state", services_dir="services",
    on=["broadcast:flush=true"], probes="127.0.0.1:0",
)
for config in (shared, whole, whole):
    {helper}.{call}
print("threads:", threads())
"""
    threads, warning = in_task(body).splitlines()
    assert threads == "threads: 0"
    assert "ignores data_dir, dns, http, on, probes, services_dir:" in warning
    assert "start_peer" in warning


def test_a_task_worker_uses_the_only_public_port_if_it_is_free(seed):
    """On a host of its own, a firewall may let no other port pass."""
    public = free_port()
    local = free_port()
    body = f"""
print("free:", create_app("a", bind="0.0.0.0:{public}").address[1] == {public})
print("in use:", create_app("b", bind="0.0.0.0:{public}").address[1] == {public})
print("loopback:", create_app("c", bind="127.0.0.1:{local}").address[1] == {local})
"""
    lines = in_task(body).splitlines()
    assert {"free: True", "in use: False", "loopback: False"} <= {*lines}, lines


def test_a_forked_worker_joins_its_parents_peer_without_a_key():
    """The parent advertises the host's address, which as a seed would need a key."""
    program = """
import os
from flask import Flask
from gossamer import PeerConfig, start_peer
from gossamer.contrib.flask import register

parent = start_peer(PeerConfig(bind="0.0.0.0:0"))
parent.register("stock", port=1)
handle = register(Flask("shop"), parent, "shop", port=2)
if os.fork() == 0:
    print("instances:", len(handle.wait_for("stock", timeout=30)), flush=True)
    os._exit(0)
os.wait()
"""
    assert "instances: 1" in python("-c", program)
