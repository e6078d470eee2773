"""Calls by name stay in the program's namespace.

`pay` runs twice: its instance `s` is in `staging`, and `p` is in the default namespace.
"""

import asyncio
import os
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

pytest.importorskip("grpc")
pytest.importorskip("httpx2")  # for Starlette's TestClient

import httpx
from fastapi import FastAPI
from fastapi.testclient import TestClient
from flask import Flask, request
from manual import manual_page, named_files
from real import every_client
from real.command_line import GOSSAMER
from real.every_client import CLIENTS, reached
from real.grpc_services import grpc_services
from real.http_services import http_services
from real.ports import free_port
from real.processes import eventually
from real.web_servers import servers_in

from gossamer import BadInput, NoInstanceError, PeerConfig, as_async, run_in_thread
from gossamer.balance import Balancer
from gossamer.client import Client, attach
from gossamer.contrib import django, flask
from gossamer.contrib.asgi import lifespan
from gossamer.contrib.httpx import async_transport, transport
from gossamer.peers.sdk.contrib.django_project import _UnconfiguredPeers
from gossamer.peers.sdk.embedding import blocking_view

pytestmark = [pytest.mark.extras, pytest.mark.sockets, pytest.mark.long]


@pytest.fixture(scope="module")
def register_pay():
    """A function that registers both instances at a peer."""
    with http_services("p", "s") as servers, grpc_services() as start:
        ports = [{"grpc": start(server.name).port} for server in servers]

        def register_pay(peer):
            for server, named, namespace in zip(servers, ports, ("", "staging"), strict=True):
                server.body = server.name.encode()
                fields = {"address": "127.0.0.1", "port": server.port, "ports": named}
                peer.register("pay", id=server.name, namespace=namespace, **fields)

        yield register_pay


@pytest.fixture
def peer(register_pay):
    with run_in_thread(PeerConfig(bind="127.0.0.1:0", http="127.0.0.1:0")) as peer:
        # Through another handle, so that this one reads the variable only in the test.
        register_pay(blocking_view(peer))
        blocking_view(peer).register("auth", port=1)
        yield peer


def address_of(peer):
    return "{}:{}".format(*peer.http_address)


@pytest.fixture(params=["settings", "embedded", "attached"])
def given(request, peer):
    """Each kind of argument that a helper takes."""
    if request.param == "attached":
        with attach(address_of(peer), first_wait=60) as program:
            yield program
    elif request.param == "embedded":
        yield peer
    else:
        yield PeerConfig(bind="127.0.0.1:0", join=["{}:{}".format(*peer.address)])


@contextmanager
def serving(given, service="shop", **fields):
    """Yield each handle of a running application."""
    live = lifespan(given, service, port=free_port(), linger=0, **fields)
    app = FastAPI(lifespan=live)
    with TestClient(app):
        yield [live.peer, app.state.peer, *([] if isinstance(given, PeerConfig) else [given])]


def balanced(balancer):
    with balancer.call() as instance:
        return instance.id


def test_every_client_of_a_helper_stays_in_its_namespace(given, monkeypatch):
    monkeypatch.setenv("GOSSAMER_NAMESPACE", "blue")
    with serving(given, namespace="staging") as handles:
        for handle in handles:
            assert reached(handle) == "s"
            assert balanced(Balancer(as_async(handle), "pay")) == "s"
        assert reached(handles[0], namespace="") == "p"


@pytest.mark.parametrize(
    ("fields", "service", "called"), [({}, "staging/shop", "s"), ({"namespace": ""}, "shop", "p")]
)
def test_a_helper_without_a_namespace_has_that_of_the_variable(
    peer, given, monkeypatch, fields, service, called
):
    monkeypatch.setenv("GOSSAMER_NAMESPACE", "staging")
    with serving(given, id="shop-1", **fields) as handles:
        for handle in handles:
            assert balanced(Balancer(handle, "pay")) == handle.choose("pay").id == called
            eventually(lambda handle=handle: handle.knows("shop"), 60)
            assert handle.report("shop", "shop-1", "DOWN").service == service
        listed = [each.name for each in handles[0].services("*") if "shop" in each.name]
        assert listed == [service]


def test_without_a_helper_the_variable_decides(peer, monkeypatch):
    with attach(address_of(peer), first_wait=60) as program:
        assert reached(program) == "p"
    monkeypatch.setenv("GOSSAMER_NAMESPACE", "staging")
    with attach(address_of(peer), first_wait=60) as program:
        assert reached(peer) == reached(program) == "s"
    assert reached(peer, namespace="") == "p"
    monkeypatch.setenv("GOSSAMER_NAMESPACE", "blue")
    with attach(address_of(peer), first_wait=60) as program:
        assert balanced(Balancer(program, "staging/pay")) == "s"


def test_clients_that_precede_the_helper_follow_it(peer):
    balancer = Balancer(peer, "pay")
    with httpx.Client(transport=transport(peer)) as client:
        assert balanced(balancer) == client.get("http://pay/").text == "p"
        peer.kv.put("gossamer/traffic/staging/pay", "retries = 3")
        lifespan(peer, "staging/shop", port=1)
        assert balancer.traffic.retries == 3
        assert balanced(balancer) == client.get("http://pay/").text == "s"


def test_a_handle_with_helpers_in_two_namespaces_raises(given):
    with serving(given, namespace="staging") as handles:
        lifespan(handles[0], "admin", port=1)
        for handle in handles:
            for call in (CLIENTS["httpx"], CLIENTS["Balancer"], lambda peer: peer.choose("pay")):
                with pytest.raises((BadInput, httpx.ConnectError), match="'staging' and ''"):
                    call(handle)
        assert reached(handles[0], namespace="staging") == "s"


@pytest.mark.parametrize("attaches", [False, True])
def test_nothing_falls_back_and_the_error_names_the_step(peer, monkeypatch, attaches):
    monkeypatch.setenv("GOSSAMER_NAMESPACE", "staging")
    peer.deregister("pay", "s")
    with ExitStack() as stack:
        handle = stack.enter_context(attach(address_of(peer), first_wait=60)) if attaches else peer
        for call in CLIENTS.values():
            with pytest.raises(Exception, match=r"no instance of 'staging/pay'.* namespace=''"):
                call(handle)
        with pytest.raises(NoInstanceError, match="or wait"):
            balanced(Balancer(handle, "nowhere"))
        peer.register("auth", port=1, namespace="staging", status="DOWN")
        eventually(lambda: handle.knows("staging/auth"), 60)
        with pytest.raises(NoInstanceError, match="1 instance is DOWN"):
            balanced(Balancer(handle, "auth"))


def test_a_token_for_one_namespace_gets_the_usual_error(tmp_path, monkeypatch):
    tokens, token = tmp_path / "tokens.toml", "t" * 40
    tokens.touch(0o600)
    tokens.write_text(f'[shop]\ntoken = "{token}"\nscopes = ["read:staging/"]')
    monkeypatch.setenv("GOSSAMER_NAMESPACE", "staging")
    config = PeerConfig(bind="127.0.0.1:0", http="127.0.0.1:0", http_token_file=tokens)
    with (
        run_in_thread(config) as peer,
        attach(address_of(peer), token=token, first_wait=60) as program,
    ):
        peer.register("pay", port=1, namespace="")
        with pytest.raises(NoInstanceError, match="'staging/pay' can be chosen: check the name"):
            balanced(Balancer(program, "pay"))
        peer.register("pay", id="s", port=2, namespace="staging")
        assert not program.wait_for("staging/pay", timeout=60).degraded
        assert balanced(Balancer(program, "pay")) == "s"


def test_a_helper_leaves_the_same_service_of_the_default_namespace_alone(peer, given):
    with Client(address_of(peer)) as other_program:
        other_program.register("shop", id="shop-1", port=1)
    production = peer.find("shop", "shop-1", namespace="")
    with serving(given, id="shop-1", namespace="staging") as handles:
        for handle in handles:
            assert handle.choose("pay").id == asyncio.run(as_async(handle).choose("pay")).id == "s"
            assert handle.choose("pay", namespace="").id == "p"
            eventually(lambda handle=handle: handle.knows("shop"), 60)
            handle.set_status("shop", "shop-1", "OUT_OF_SERVICE")
        handles[0].deregister("shop", "shop-1")
    assert peer.find("shop", "shop-1", namespace="") == production


def test_offline_handles_keep_their_namespaces_at_one_peer(register_pay, monkeypatch):
    monkeypatch.setattr("gossamer.peers.runtime.offline._is_on", True)
    staging = lifespan(attach(), "shop", port=1, namespace="staging").peer
    default = lifespan(PeerConfig(), "shop", port=1).peer
    register_pay(default)
    try:
        assert [balanced(Balancer(peer, "pay")) for peer in (staging, default)] == ["s", "p"]
        assert default.choose("pay").id == "p"
        assert staging.choose("pay").id == "s"
    finally:
        staging.leave()  # the next user of the offline peer gets a new one


def load(program, namespace):
    """Return the application of a tutorial, in a namespace, and with a port that tells which."""
    program = program.replace("port=port)", f"port=port, namespace={namespace!r})")
    names = {}
    exec(program.replace('"8000"', '"8001"' if namespace else '"8000"'), names)
    return names["app"]


async def test_two_copies_of_the_tutorial_share_a_test_mesh(gossamer_mesh, autojump_clock):
    programs = named_files(manual_page("first-calls.md"))
    programs |= named_files(manual_page("two-services.md"))
    for namespace in ("", "staging"):
        await gossamer_mesh.serve(0, load(programs["orders.py"], namespace))
        await gossamer_mesh.serve(1, load(programs["shop.py"], namespace))
    for namespace, port in ((None, 8000), ("staging", 8001)):
        customer = async_transport(gossamer_mesh.peers[1], namespace=namespace)
        async with httpx.AsyncClient(transport=customer) as client:
            responses = {(await client.get("http://shop/")).json() for _ in range(5)}
        assert responses == {f"orders responded from port {port}"}


@pytest.mark.parametrize("helper", ["flask", "django", "mesh"])
@pytest.mark.gossamer_mesh(1)
def test_every_client_stays_in_a_test_mesh(gossamer_mesh, register_pay, monkeypatch, helper):
    monkeypatch.setattr(django.peer, "_peers", _UnconfiguredPeers())
    register_pay(gossamer_mesh.peers[0])

    def serve(**fields):
        app, handles = Flask("shop"), []
        app.get("/")(lambda: [*map(reached, [*handles, request.environ["gossamer.peer"]])])
        if helper == "mesh":
            return gossamer_mesh.serve(0, app, "shop", **fields)
        if helper == "flask":
            handles.append(flask.register(app, PeerConfig(), "shop", **fields))
            return gossamer_mesh.serve(0, app)
        handles.append(django.peer)
        return gossamer_mesh.serve(0, django.register(app, PeerConfig(), "shop", **fields))

    serve(port=8001, namespace="staging")
    serve(port=8000)
    for namespace, expected in (("staging", "s"), (None, "p")):
        customer = transport(gossamer_mesh.peers[0], namespace=namespace)
        with httpx.Client(transport=customer, timeout=60) as client:
            assert set(client.get("http://shop/").json()) == {expected}


@pytest.fixture
def project(tmp_path, monkeypatch):
    """A working directory for programs that import `every_client`."""
    monkeypatch.chdir(tmp_path)
    support = Path(every_client.__file__).parents[1]
    monkeypatch.setenv("PYTHONPATH", f"{tmp_path}{os.pathsep}{support}", prepend=os.pathsep)
    return tmp_path


_UNDER_EXEC = """
import os, sys
from gossamer.client import attach
from real.every_client import reached
print(reached(attach(sys.argv[1], first_wait=60)), os.environ["AUTH_PORT"])
"""


@pytest.mark.processes
@pytest.mark.parametrize(("namespace", "expected"), [("staging", "s 2"), ("", "p 1")])
def test_a_command_calls_the_namespace_of_its_exec(peer, project, namespace, expected):
    peer.register("auth", port=2, namespace="staging")
    own_peer = "--bind", "127.0.0.1:0", "--join", "{}:{}".format(*peer.address)
    options = "--port", "1", "--namespace", namespace, "--env", "auth=AUTH", "--wait", "60s"
    command = [*GOSSAMER, "exec", "job", *options, *own_peer, "--", sys.executable]
    command += "-c", _UNDER_EXEC, address_of(peer)
    environment = {**os.environ, "GOSSAMER_NAMESPACE": "blue"}
    output = subprocess.check_output(command, env=environment, timeout=300)
    assert output.decode().strip() == expected


_DJANGO_PROJECT = {
    "settings.py": 'SECRET_KEY = "x"\nWSGI_APPLICATION = "wsgi.application"',
    "wsgi.py": """
from django.core.wsgi import get_wsgi_application
from gossamer import PeerConfig
from gossamer.contrib.django import register

config = PeerConfig(bind="127.0.0.1:0", join=["SEED"])
application = register(get_wsgi_application(), config, "shop", port=1, namespace="staging")
""",
    "tasks.py": """
from celery import Celery
from gossamer.balance import Balancer
from gossamer.contrib.django import peer

folders = dict.fromkeys(["data_folder_in", "data_folder_out", "control_folder"], ".")
app = Celery(broker="filesystem://", broker_transport_options=folders)
balancer = Balancer(peer, "pay")

@app.task
def call():
    from real.every_client import reached

    with balancer.call() as instance:
        print(f"reached {instance.id} {reached(peer)}.", flush=True)
""",
}


@pytest.mark.processes
def test_a_celery_task_calls_the_namespace_of_djangos_helper(peer, project, monkeypatch):
    for name, text in _DJANGO_PROJECT.items():
        (project / name).write_text(text.replace("SEED", "{}:{}".format(*peer.address)))
    monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "settings")
    subprocess.run([sys.executable, "-c", "import tasks; tasks.call.delay()"], check=True)
    with servers_in(project) as start:
        start("celery", "-A", "tasks", "worker", "-c1")
        log = project / "servers.log"
        eventually(lambda: any(end in log.read_text() for end in ("reached ", "Traceback")), 300)
    assert "reached s s." in log.read_text()


_KEPT = """
from flask import Flask
from gossamer import PeerConfig
from gossamer.client import attach
from gossamer.contrib.flask import register

app = Flask("shop")
peer = register(app, {given}, "shop", id="shop-1", port={port}, linger=0, **{fields})
app.get("/")(lambda: peer.report("shop", "shop-1", "DOWN").service)
"""


@pytest.mark.processes
@pytest.mark.parametrize(
    ("attaches", "fields", "service"),
    [(False, {}, "staging/shop"), (True, {"namespace": ""}, "shop")],
)
def test_a_keeper_registers_in_the_namespace_of_its_helper(
    peer, project, monkeypatch, attaches, fields, service
):
    port, config = free_port(), 'PeerConfig(bind="127.0.0.1:0", join=["{}:{}"])'
    given = f"attach({address_of(peer)!r})" if attaches else config.format(*peer.address)
    (project / "shop.py").write_text(_KEPT.format(given=given, port=port, fields=fields))
    monkeypatch.setenv("GOSSAMER_NAMESPACE", "staging")
    with servers_in(project) as start:
        start("gunicorn", "-b", f"127.0.0.1:{port}", "-t", "300", "shop:app")
        peer.wait_for(service, namespace="", timeout=300)
        assert httpx.get(f"http://127.0.0.1:{port}/", timeout=60).text == service
        eventually(lambda: peer.find(service, "shop-1", namespace="").status == "DOWN", 60)
        assert [each.name for each in peer.services("*") if "shop" in each.name] == [service]
