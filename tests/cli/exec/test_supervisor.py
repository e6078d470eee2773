"""What the supervisor does, and when, in histories of signals, exits and a companion that hangs.

A history alternates `SECOND EVENT` with `> ACTION` of the supervisor; `wait` only lets time pass.
`^INT` comes from the terminal. The grace is 5 s, and Envoy's drain timeout 30 s.
"""

import json
import signal
from types import SimpleNamespace

import click
import pytest

from gossamer.cli.common.children import ChildExit, ProcessSignal
from gossamer.cli.exec import _supervisor
from gossamer.peers.inputs import stop_signals

PIDS = {"command": 2, "companion": 3, "orphan": 4}
MESSAGES = {
    "ready": {"ready": True, "variables": {}},
    "drained": {"drained": True},
    "finished": {"finished": True},
    "error": {"error": "No peer responds.", "code": 3},
}
STARTED = "0 ready > start > begin"
DRAINING = f"{STARTED}, 1 TERM > drain"
ENDED = "50 command=0 > ended > close, 51 companion=0 > exit 0"
HISTORIES = [
    "1 orphan=0, 2 TERM > ended > close, 3 companion=0 > exit 143",
    "1 error > close, 2 companion=0 > NoPeer",
    "1 companion=137 > NegativeAnswer",
    f"{STARTED}, 1 HUP > HUP command, 2 ^QUIT, 3 orphan=1, 4 error > note, {ENDED}",
    f"{STARTED}, 1 command=1 > close, 2 HUP, 3 orphan=0, 11 wait > KILL companion > exit 1",
    f"{STARTED}, 1 command=1 > close, 2 INT > KILL companion > exit 1",
    f"{STARTED}, 1 ^INT > drain, 2 drained, {ENDED}",
    f"{STARTED}, 1 companion=1 > note, 2 INT > INT command, 3 command=1 > ended > close > exit 1",
    f"{DRAINING}, 1.4 TERM, 2 HUP > HUP command, 3 orphan=0, 4 drained > TERM command, {ENDED}",
    f"{DRAINING}, 2 error > note, 7 wait > TERM command, 8 drained, {ENDED}",
    f"{DRAINING}, 2 INT > INT command, 3 drained, {ENDED}",
    f"{DRAINING}, 2 ^INT, 3 drained, {ENDED}",
    f"{DRAINING}, 2 drained+command=143 > ended > close, 3 companion=0 > exit 143",
    f"{DRAINING}, 2 companion=143+command=143 > note > ended > close > exit 143",
    f"0 WINCH, 0 ^WINCH, {STARTED}, 1 WINCH > WINCH command, 2 ^WINCH, {ENDED}",
    f"{STARTED}, 1 QUIT > QUIT command, {ENDED}",
]
HISTORIES_WITH_STOP_SIGNAL = {
    f"{STARTED}, 1 QUIT > drain, 4 drained > QUIT command, {ENDED}": signal.SIGQUIT,
    f"{STARTED}, 1 ^QUIT > drain, 4 drained, {ENDED}": signal.SIGQUIT,
    f"{DRAINING}, 4 drained > QUIT command, 5 TERM > TERM command, {ENDED}": signal.SIGQUIT,
    f"{STARTED}, 1 USR1 > drain, 2 USR1 > USR1 command, 4 drained, {ENDED}": signal.SIGUSR1,
    f"{STARTED}, 1 command=1 > close, 2 USR1 > KILL companion > exit 1": signal.SIGUSR1,
    f"{STARTED}, 1 ^WINCH, 2 WINCH > drain, 5 drained > WINCH command, {ENDED}": signal.SIGWINCH,
    "1 ^WINCH, 2 WINCH > ended > close, 3 companion=0 > exit 156": signal.SIGWINCH,
}
LOST = f"{STARTED}, 1 companion=137 > note > TERM command"
FINISHING = f"{STARTED}, 1 command=1 > finish"
HISTORIES_WITH_ENVOY = [
    f"{LOST}, 2 orphan=0, 3 HUP > HUP command, 4 ^INT, 5 command=0 > NegativeAnswer",
    f"{LOST}, 11 wait > KILL command > NegativeAnswer",
    f"{STARTED}, 1 companion=137+command=0 > note > NegativeAnswer",
    f"{STARTED}, 1 companion=137+orphan=0 > note > TERM command, 2 command=0 > NegativeAnswer",
    (
        f"{DRAINING}, 2 companion=1 > note > TERM command,"
        " 3 command=1 > ended > finish > close > exit 1"
    ),
    f"{FINISHING}, 2 HUP, 3 orphan=0, 4 finished > close, 5 companion=0 > exit 1",
    f"{FINISHING}, 37 wait > close, 38 companion=0 > exit 1",
    f"{FINISHING}, 2 TERM > close, 3 companion=0 > exit 1",
    f"{FINISHING}, 2 companion=1 > close > exit 1",
]


class Host:
    """The clock, the signals, the children and the companion's socket; it writes the history."""

    def __init__(self, history):
        steps = (step.split()[:2] for step in history.split(", "))
        self.events = [(float(second), event) for second, event in steps if event != "wait"]
        self.now = 0.0
        self.steps = []
        self.exits = []
        self.unread = b""

    def act(self, action):
        self.steps[-1] += f" > {action}"

    def wait_for_signal(self, _wanted, deadline):
        assert len(self.steps) < 20, self.steps
        if deadline is not None and not (self.events and self.events[0][0] < deadline):
            self.events.insert(0, (deadline, "wait"))
        self.now, event = self.events.pop(0)
        self.steps.append(f"{self.now:g} {event}")
        if event == "wait":
            return None
        if event.isupper():
            return ProcessSignal(signal.Signals[f"SIG{event.lstrip('^')}"], "^" in event)
        for name, _, code in (part.partition("=") for part in event.split("+")):
            if name in MESSAGES:
                self.unread += json.dumps(MESSAGES[name]).encode() + b"\n"
            else:
                self.exits.append(ChildExit(PIDS[name], int(code)))
        return ProcessSignal(signal.SIGCHLD, False)

    def reap_children(self):
        exits = self.exits
        self.exits = []
        return exits

    def start(self, _command, _variables):
        self.act("start")
        return PIDS["command"]

    def kill(self, pid, number):
        name = next(name for name in PIDS if PIDS[name] == pid)
        self.act(f"{number.name.removeprefix('SIG')} {name}")
        if number == signal.SIGKILL:
            self.exits.append(ChildExit(pid, 137, number))

    def monotonic(self):
        return self.now

    def send(self, data):
        self.act(json.loads(data)["order"])

    def recv(self, _size):
        if not self.unread:
            raise BlockingIOError
        piece = self.unread[:7]
        self.unread = self.unread[7:]
        return piece

    def close(self):
        self.act("close")


@pytest.mark.parametrize(
    "history", [*HISTORIES, *HISTORIES_WITH_ENVOY, *HISTORIES_WITH_STOP_SIGNAL]
)
def test_the_supervisor_follows_the_history(history, monkeypatch):
    host = Host(history)
    for name in ("wait_for_signal", "reap_children", "start"):
        monkeypatch.setattr(_supervisor, name, getattr(host, name))
    monkeypatch.setattr(_supervisor, "note", lambda _: host.act("note"))
    monkeypatch.setattr(_supervisor, "os", host)
    monkeypatch.setattr(_supervisor, "time", host)
    monkeypatch.setattr(stop_signals, "time", host)
    monkeypatch.delenv("NOTIFY_SOCKET", raising=False)
    proxy = SimpleNamespace(drain_timeout=30) if history in HISTORIES_WITH_ENVOY else None
    spec = SimpleNamespace(command=("server",), service="orders", grace=5, proxy=proxy)
    spec.stop_signal = HISTORIES_WITH_STOP_SIGNAL.get(history)
    no_sockets = SimpleNamespace(close=lambda: None)
    supervisor = _supervisor._CommandSupervisor(spec, host, PIDS["companion"], no_sockets)
    try:
        host.act(f"exit {supervisor.run()}")
    except click.ClickException as error:
        host.act(type(error).__name__)
    assert ", ".join(host.steps) == history
