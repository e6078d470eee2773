"""Real web servers with the manual's helpers, through all events of a server's life.

A caller calls the service by name, without retries, and after each such call the port directly.
Each view calls another service by name, in a registry of 10,000 instances (300 by default, without
`GOSSAMER_INTEROP=1`). `test_web_server_faults.py` has the mistakes and faults around a server.

1. From the first listing until the stop, lookups have one instance, always with the same id.
   While an override drains the server, they have none.
2. A call by name may fail only as the server itself fails calls. A worker that ends may break the
   one call that it has accepted. A connection may be refused if direct calls are refused too, but
   not at the start and the stop: then the server must not be listed.

With `GOSSAMER_INTEROP=1`, `pytest -s` prints the figures.
"""

import http.client
import os
import signal
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from importlib.machinery import PathFinder
from pathlib import Path

import httpx
import pytest
from real import processes
from real.needed import only_all, sampled
from real.ports import free_port
from real.web_servers import documented, filled_registry, servers_in

from gossamer import NoInstanceError, ThreadedPeer
from gossamer.contrib.httpx import transport

_INSTALLED = Path(__file__).resolve().parents[2] / "build" / "interop" / "web-servers"
_WORKERS = 2
# A worker is recycled after this many calls.
_CALLS = 200
# In seconds. Waiting ends when its condition is true; the limit only applies to faults.
_LIMIT = 90
_PAUSE = 0.1
# A caller that needs longer than this from its choice to the port was held up by a busy machine.
_HELD_UP = 0.1

eventually = partial(processes.eventually, limit=_LIMIT, pause=0.05)

# Each worker calls another service, and answers with its process and its peer.
_WHO = """
import os
from urllib.request import urlopen

def who(peer):
    urlopen(peer.choose("payments").url(path="/")).close()
    return f"{os.getpid()} {peer.name}"
"""
_ROUTES = {
    "asgi": """
@app.get("/who")
async def tell(request: Request) -> str:
    return who(request.app.state.peer)
""",
    "flask": """
@app.get("/who")
def tell():
    return who(request.environ["gossamer.peer"])
""",
    "django": """
from django.http import HttpResponse
from django.urls import path

app = application
urlpatterns = [path("who", lambda request: HttpResponse(who(request.META["gossamer.peer"])))]
""",
}
_SETTINGS = 'ROOT_URLCONF = "shop.web"\nALLOWED_HOSTS = ["*"]\nSECRET_KEY = "x"\n'
# uWSGI is no module of Python; pip puts it beside this one.
_UWSGI = """
import os, sys
from importlib.util import find_spec

program = os.path.join(os.path.dirname(find_spec("uwsgidecorators").origin), "bin", "uwsgi")
os.execv(program, [program, *sys.argv[1:]])
"""
# Granian does not count calls: it recycles a worker that has too much memory. Only one gets it.
_LEAK = f"""
def who(peer, plain=who, kept=[]):
    kept.append(b"")
    if len(kept) == {_CALLS} and not os.path.exists("leaked"):
        os.mkdir("leaked")
        kept.append(b"x" * 200_000_000)
    return plain(peer)
"""


@dataclass(frozen=True)
class Server:
    """A row of the table."""

    title: str
    helper: str
    command: str
    more: str = ""
    """Further lines of the application."""


_GUNICORN = f"gunicorn shop.web:app -b 127.0.0.1:PORT -w {_WORKERS} --max-requests {_CALLS} -t 120"
_SERVERS = {
    "sync": Server("Gunicorn", "django", _GUNICORN),
    "gthread": Server("Gunicorn, `gthread`", "flask", f"{_GUNICORN} -k gthread --threads 2"),
    "preload": Server("Gunicorn, `--preload`", "django", f"{_GUNICORN} --preload"),
    "uvicorn-workers": Server(
        "Gunicorn, uvicorn's workers", "asgi", f"{_GUNICORN} -k uvicorn.workers.UvicornWorker"
    ),
    "uvicorn": Server(
        "uvicorn, `--workers`",
        "asgi",
        f"uvicorn shop.web:app --port PORT --workers {_WORKERS} --limit-max-requests {_CALLS}"
        " --timeout-worker-healthcheck 30 --no-access-log",
    ),
    "granian": Server(
        "Granian",
        "asgi",
        f"granian shop.web:app --interface asgi --port PORT --workers {_WORKERS}"
        " --respawn-failed-workers --workers-max-rss 200 --rss-sample-interval 1"
        # It stops the old worker after this time, and ends if a new one dies within 5.5 s.
        " --respawn-interval 8",
        _LEAK,
    ),
    "uwsgi": Server(
        "uWSGI",
        "flask",
        f"shop.uwsgi --module shop.web:app --http-socket 127.0.0.1:PORT --processes {_WORKERS}"
        f" --master --lazy-apps --enable-threads --die-on-term --max-requests {_CALLS}"
        f" --min-worker-lifetime 1 --disable-logging --virtualenv {sys.prefix}",
    ),
}
# The servers that only `make interop-all` installs, with a module of each.
_PACKAGES = {"granian": "granian", "uwsgi": "uwsgidecorators"}


class Caller:
    """Calls a server in a steady stream, and counts what goes wrong."""

    def __init__(self, peer: ThreadedPeer, port: int) -> None:
        self.peer = peer
        self.pause = _PAUSE
        self.direct_calls = 1
        """How many follow each call by name."""
        self.rounds = 0
        self.workers: dict[int, str] = {}
        """The peer of each process that has answered."""
        self.ids: set[str] = set()
        self.must_be: str | None = None
        """What lookups must show now: "listed", "drained", or None while that changes."""
        self.counts: Counter[str] = Counter()
        self.first: dict[str, float] = {}
        """When the server was first "listed", and when it first "answered"."""
        self._port = port
        self._ends = threading.Event()

    @contextmanager
    def calling(self) -> Iterator[None]:
        """Call, and follow all changes of the service, while the block runs."""
        threading.Thread(target=self._watch, daemon=True).start()  # it ends with the peer
        thread = threading.Thread(target=self._call)
        thread.start()
        try:
            yield
        finally:
            self._ends.set()
            thread.join()

    def living(self) -> set[int]:
        """Return the workers that have answered, and still run."""
        return {pid for pid in list(self.workers) if Path(f"/proc/{pid}").exists()}

    def go_on(self) -> None:
        """Wait for some more calls."""
        enough = self.rounds + 3
        eventually(lambda: self.rounds >= enough, what="more calls")

    # It sees the gaps that are shorter than the pause between two calls.
    def _watch(self) -> None:
        for _ in self.peer.watch("orders"):
            self._look()

    def _look(self) -> None:
        must_be, found = self.must_be, self.peer.lookup("orders")
        self.ids.update(each.id for each in found)
        if found:
            self.first.setdefault("listed", time.monotonic())
        if must_be == self.must_be == "listed" and not found:
            self.counts["empty lookups"] += 1
        if must_be == self.must_be == "drained" and found:
            self.counts["lookups with the drained server"] += 1

    def _call(self) -> None:
        # Like the direct calls, each has its own connection, and so reaches any worker.
        inner = httpx.HTTPTransport(limits=httpx.Limits(max_keepalive_connections=0), verify=False)
        by_name = transport(self.peer, retries=0, inner=inner)
        with httpx.Client(transport=by_name, timeout=_LIMIT) as client:
            while not self._ends.wait(self.pause):
                self._look()
                self.counts[f"{self._by_name(client)} by name"] += 1
                for _ in range(self.direct_calls):
                    self.counts[f"{self._directly()} directly"] += 1
                self.rounds += 1

    def _by_name(self, client: httpx.Client) -> str:
        began = time.monotonic()
        try:
            answer = client.get("http://orders/who")
        except httpx.TransportError as error:
            if isinstance(error.__cause__, NoInstanceError):
                return "unsent"
            if time.monotonic() - began > _HELD_UP and not self.peer.lookup("orders"):
                return "late"
            if isinstance(error, httpx.TimeoutException):
                return "wrong"
            return "refused" if "refused" in str(error) else "broken"
        return self._note(answer.status_code, answer.text)

    def _directly(self) -> str:
        connection = http.client.HTTPConnection("127.0.0.1", self._port, timeout=_LIMIT)
        try:
            connection.request("GET", "/who")
            answer = connection.getresponse()
            return self._note(answer.status, answer.read().decode())
        except ConnectionRefusedError:
            return "refused"
        except TimeoutError:
            return "wrong"
        except OSError, http.client.HTTPException:
            return "broken"
        finally:
            connection.close()

    def _note(self, status: int, text: str) -> str:
        if status != 200:
            return "wrong"
        if not text:
            return "broken"  # uWSGI ends a body by closing the connection
        pid, name = text.strip('"').split()
        self.workers[int(pid)] = name
        self.first.setdefault("answered", time.monotonic())
        return "answered"


class Life:
    """The events of a server's life; each returns when the server and the mesh are calm again."""

    def __init__(self, caller: Caller, master: int, has_ended: Callable[[], bool]) -> None:
        self._caller = caller
        self._peer = caller.peer
        self._master = master
        self._has_ended = has_ended

    def start(self) -> None:
        self._await_listing()
        self._await_workers(set())

    def reload(self) -> None:
        old = self._caller.living()
        os.kill(self._master, signal.SIGHUP)
        self._await_workers(old)

    def recycle(self) -> None:
        old = self._caller.living()
        self._caller.direct_calls = 20
        eventually(lambda: old - self._caller.living(), what="a worker is recycled")
        self._caller.direct_calls = 1
        self._await_workers(set())

    def kill(self) -> None:
        """Kill the worker whose peer owns the instance, if there is one."""
        owners = {each.owner for each in self._peer.lookup("orders")}
        pid = max(self._await_workers(set()), key=lambda each: self._caller.workers[each] in owners)
        with suppress(ProcessLookupError):  # it was just recycled
            os.kill(pid, signal.SIGKILL)
        self._await_workers({pid})

    def drain_and_reload(self) -> None:
        self._caller.must_be = None
        ids = [each.id for each in self._peer.lookup("orders", all=True)]
        for each in ids:
            self._peer.set_status("orders", each, "OUT_OF_SERVICE")
        eventually(lambda: not self._peer.lookup("orders"), what="it is drained")
        self._caller.must_be = "drained"
        self.reload()
        self._caller.must_be = None
        for each in self._peer.lookup("orders", all=True):
            self._peer.clear_status("orders", each.id)
        self._await_listing()

    def stop(self) -> None:
        self._caller.must_be = None
        self._caller.pause = _PAUSE / 10  # a port may close only shortly before the instance ends
        os.kill(self._master, signal.SIGTERM)
        eventually(self._has_ended, what="the server ends")
        eventually(lambda: not self._peer.lookup("orders", all=True), what="it is gone")
        eventually(lambda: len(self._members()) == 1, what="its peers are gone")

    def _await_listing(self) -> None:
        eventually(lambda: self._peer.lookup("orders"), what="it is listed")
        self._caller.must_be = "listed"

    def _members(self) -> set[str]:
        return {each.name for each in self._peer.members() if each.status in {"alive", "suspect"}}

    def _await_workers(self, old: set[int]) -> set[int]:
        living: set[int] = set()

        def is_calm() -> bool:
            nonlocal living
            workers, living = dict(self._caller.workers), self._caller.living()
            # An instance may end only when the mesh learns that its peer has ended.
            ended = {*workers.values()} - {workers.get(pid) for pid in living}
            return len(living) == _WORKERS and not living & old and not ended & self._members()

        eventually(is_calm, what="new workers answer, and the old are gone")
        return living


_EVENTS = (Life.start, Life.reload, Life.recycle, Life.kill, Life.drain_and_reload, Life.stop)


def faults(event: str, counts: Counter[str], ended_workers: int) -> dict[str, int]:
    """Return the counts that break the rules of this file."""
    allowed = dict.fromkeys(
        ("empty lookups", "lookups with the drained server", "wrong by name", "wrong directly"), 0
    )
    if event in {"start", "stop"}:
        allowed |= {"refused by name": 0, "broken by name": 0}
    else:
        # Calls of both kinds take turns, so each time of refusals has at most one more by name.
        allowed["refused by name"] = counts["refused directly"] + ended_workers
        allowed["broken by name"] = ended_workers
    return {what: counts[what] for what, most in allowed.items() if counts[what] > most}


def cell(event: str, counts: Counter[str], first: dict[str, float]) -> str:
    """Return the failed calls by name, and in brackets the failed direct calls."""
    by_name, directly = (
        sum(counts[f"{how} {way}"] for how in ("refused", "broken", "wrong"))
        for way in ("by name", "directly")
    )
    if event == "start":
        return f"{by_name}, after {max(first['listed'] - first['answered'], 0):.1f} s"
    if event == "stop":
        return str(by_name)
    unsent = 0 if event == "drain_and_reload" else counts["unsent by name"]
    return f"{by_name + unsent} ({directly})"


def write_application(directory: Path, server: Server, port: int, seed: str) -> None:
    """Write the package `shop`, with the manual's program in `shop.web`."""
    program = documented(server.helper, "orders", str(port), seed)
    files = {
        "__init__": "",
        "settings": _SETTINGS,
        "web": program + _WHO + server.more + _ROUTES[server.helper],
        "uwsgi": _UWSGI,
    }
    (directory / "shop").mkdir()
    for name, text in files.items():
        (directory / "shop" / f"{name}.py").write_text(text)


@pytest.mark.parametrize(
    "row",
    [
        *sampled([row for row in _SERVERS if row not in _PACKAGES], in_ci=["sync", "uvicorn"]),
        *(pytest.param(row, marks=only_all) for row in _PACKAGES),
    ],
)
def test_a_server_is_one_instance_all_its_life(
    row: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """No lookup is empty, and no call fails that the server itself would not have failed."""
    server, port = _SERVERS[row], free_port()
    if row in _PACKAGES:
        if PathFinder.find_spec(_PACKAGES[row], [str(_INSTALLED / row)]) is None:
            pytest.skip(f"needs {server.title}; `make interop-all` installs it")
        monkeypatch.setenv("PYTHONPATH", os.environ.get("PYTHONPATH", "."))
        monkeypatch.setenv("PYTHONPATH", str(_INSTALLED / row), prepend=os.pathsep)
    found, cells, log = {}, [], tmp_path / "servers.log"
    with filled_registry() as peer, servers_in(tmp_path) as start:
        write_application(tmp_path, server, port, "{}:{}".format(*peer.address))
        caller = Caller(peer, port)
        with caller.calling():
            process = start(*server.command.replace("PORT", str(port)).split())
            life = Life(caller, process.pid, lambda: process.poll() is not None)
            for event in _EVENTS:
                before = Counter(dict(caller.counts))
                ended = caller.workers.keys() - caller.living()
                try:
                    event(life)
                    caller.go_on()
                except AssertionError as error:
                    pytest.fail(f"{event.__name__}: {error}\n{found}\n{caller.counts}\nsee {log}")
                counts = Counter(dict(caller.counts)) - before
                ended ^= caller.workers.keys() - caller.living()
                if broken := faults(event.__name__, counts, len(ended)):
                    found[event.__name__] = broken
                cells.append(cell(event.__name__, counts, caller.first))
    print(f"\n| {server.title} | {' | '.join(cells)} |")  # noqa: T201 - for the manual
    assert not found, f"see {log}"
    assert len(caller.ids) == 1
