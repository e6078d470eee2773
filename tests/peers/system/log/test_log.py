"""The log of whole peers, under floods, forged datagrams and errors in the program's handlers."""

import ast
import logging
import pickle
import random
from collections.abc import Iterator
from pathlib import Path

import pytest
import trio
import trio.lowlevel
from samples.keys import key, ring, sealer
from trio.testing import MockClock
from virtual.cores import about, datagram
from virtual.http_wire import SomeApi, open_http_lab
from virtual.small_site import LIMITS, Application
from virtual.whole_peers import PORT, Town, open_town, schedule_by_seed, until, wall

import gossamer.peers
from gossamer.gossip import (
    Event,
    IsolationChanged,
    KeyRefused,
    Member,
    MemberContested,
    MemberFailed,
    MemberJoined,
    MemberLeft,
    MemberReturned,
    MissingChanged,
    NameConflict,
    NameTaken,
    OwnKeyRefused,
    PathChanged,
    ReachChanged,
    Reason,
    Status,
    StrangeMeshMet,
    encode,
)
from gossamer.peers import Peer
from gossamer.peers.runtime.encryption import write_key_file
from gossamer.peers.runtime.peer import WithdrawalLog
from gossamer.peers.state.registry import Withdrawn
from gossamer.peers.system.log import LOGGERS, keep_log, log_event, logger

MINUTE, HOUR = 60.0, 3600.0
HOSTS = [f"10.{a}.{b}.{c}" for a in (7, 8) for b in range(1, 200, 7) for c in range(1, 200, 7)]


@pytest.fixture(autouse=True)
def _scheduling(monkeypatch: pytest.MonkeyPatch) -> None:
    schedule_by_seed(monkeypatch, 1)


class Log(logging.Handler):
    """The log handler of a program that configures `logging` itself."""

    def __init__(self) -> None:
        super().__init__()
        self.records: list[logging.LogRecord] = []
        self.setFormatter(logging.Formatter("%(levelname)s %(message)s"))

    def emit(self, record: logging.LogRecord) -> None:
        self.records.append(record)

    def lines(self, peer: str | None = None) -> list[str]:
        """Return all lines, or the lines of one peer."""
        return [
            self.format(record)
            for record in self.records
            if peer is None or getattr(record, "peer", None) == peer
        ]


@pytest.fixture
def log() -> Iterator[Log]:
    handler = Log()
    logger.addHandler(handler)
    logger.setLevel(logging.INFO)
    yield handler
    logger.removeHandler(handler)


class Forger:
    """An attacker that can send any datagram from any address, but has no key."""

    def __init__(self, town: Town, target: Peer) -> None:
        self._fabric = town.network.fabric
        self._target = target
        self._rng = random.Random(1)
        self._epoch = int(wall() * 1000)
        self._to_epoch = target.info().epoch

    def send(self, data: bytes) -> None:
        """Send a datagram from another host each time."""
        sender = self._rng.choice(HOSTS), self._rng.randrange(1, 65_536)
        self._fabric.send_datagram(sender, self._target.address, data)

    def invent(self, number: int, status: Status = Status.ALIVE, *, rival: bool = False) -> None:
        """Send an update about one of a thousand members, or about a rival with its name."""
        other = [self._rng.choice(HOSTS), self._rng.randrange(1, 65_536)]
        update = about(
            f"ghost{number % 1000}",
            status,
            epoch=self._epoch,
            incarnation=number,
            address=(self._rng.choice(HOSTS), PORT),
            tail=encode([1, 0, 0, other if rival else None]),
        )
        self.send(
            datagram("g", updates=[update.encode()], epoch=self._epoch, to_epoch=self._to_epoch)
        )


@pytest.mark.long
async def test_forged_conflicts_make_few_lines(autojump_clock: MockClock, log: Log) -> None:
    """The forged names and addresses vary. Lines about the peer itself are still written."""
    async with open_town() as town:
        one, two = await town.start_many(2)
        forger = Forger(town, one)
        for number in range(1_500):
            forger.invent(number, rival=True)
            await trio.sleep(0.01)
        forged = [line for line in log.lines("p1") if "ghost" in line]
        assert sum("two live processes use the name" in line for line in forged) < 100
        assert len(forged) < 300

        await town.start(3, name="p1", join=(f"{two.address[0]}:{PORT}",))
        said = "uses this peer's name, p1"
        await until(lambda: any(said in each for each in log.lines("p1")), 10)
        two.abort()
        await until(lambda: any("p2 was declared dead" in each for each in log.lines("p1")), 60)


@pytest.mark.long
async def test_a_peer_with_a_wrong_key_is_named(
    autojump_clock: MockClock, log: Log, tmp_path: Path
) -> None:
    """The line is written even while forged datagrams under other keys arrive."""
    files = [tmp_path / "one.key", tmp_path / "two.key"]
    for file in files:
        write_key_file(file, ring(key(1, file.name)))
    async with open_town() as town:
        one = await town.start(1, key_file=files[0])
        forger = Forger(town, one)
        forged = [sealer(ring(key(each))).seal(b"x" * 40, 0) for each in range(2, 200)]

        async def forge() -> None:
            for data in forged * 10:
                forger.send(data)
                await trio.sleep(0.05)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(forge)
            await trio.sleep(10)
            await town.start(2, key_file=files[1])
            await trio.sleep(10)
            nursery.cancel_scope.cancel()
        refused = [line for line in log.lines("p1") if "refused: " in line]
        assert any("10.0.0.2:" in line and "a different key 1" in line for line in refused)
        assert len(refused) < 60


@pytest.mark.long
async def test_a_fault_of_the_http_interface_is_logged_once_with_its_traceback(
    autojump_clock: MockClock, log: Log
) -> None:
    """Clients that repeat the request do not fill the disk."""
    async with (
        trio.open_nursery() as nursery,
        open_http_lab(SomeApi(Application().routes).place(), limits=LIMITS) as lab,
    ):
        nursery.start_soon(keep_log)
        wire = lab.connect()
        for _ in range(600):
            assert (await wire.get("/fail")).status == 500
            await trio.sleep(0.5)
        nursery.cancel_scope.cancel()
    first, last = log.lines()
    assert "Traceback" in first
    assert "LookupError: a fault of the handler (598 similar lines suppressed)" in last
    assert "Traceback" not in last


def member(name: str) -> Member:
    return Member(name, 1, 0, Status.ALIVE, ("10.0.0.2", PORT), "", 1, 0.0)


async def test_what_is_ordinary_is_told_in_full(autojump_clock: MockClock, log: Log) -> None:
    """Thirty restarts have all their lines.

    A thousand simultaneous joins have a few lines and a number.
    """
    async with trio.open_nursery() as nursery:
        nursery.start_soon(keep_log)
        for number in range(30):
            log_event("a", MemberLeft(member(f"m{number}")))
            await trio.sleep(5)
            log_event("a", MemberReturned(member(f"m{number}")))
            await trio.sleep(5)
        assert len(log.records) == 60
        for number in range(1000):
            log_event("a", MemberJoined(member(f"n{number}")))
        await trio.sleep(3)
        nursery.cancel_scope.cancel()
    assert len(log.records) == 91
    assert log.lines()[-1] == "INFO n999 joined at 10.0.0.2:7940 (969 similar lines suppressed)"
    assert vars(log.records[-1])["left_out"] == 969


@pytest.mark.long
@pytest.mark.parametrize(
    "event",
    [
        NameTaken(("10.0.0.3", PORT)),
        NameConflict(("10.0.0.3", PORT)),
        IsolationChanged(isolated=True),
        ReachChanged(Reason("unreachable", "nobody reaches this peer")),
        MissingChanged("the registrations of b are missing"),
        PathChanged("b", "udp blocked"),
        KeyRefused(("10.0.0.3", PORT), 1, held=True, by_stream=True),
        MemberFailed(member("b"), "c", definite=True),
    ],
    ids=lambda event: type(event).__name__,
)
async def test_a_flood_hides_nothing_that_matters(
    autojump_clock: MockClock, log: Log, event: Event
) -> None:
    """Important lines are written immediately, even while strangers cause many others."""
    log_event("a", MemberJoined(member("b")))
    for number in range(500):
        ghost, where = member(f"ghost{number}"), (f"10.7.{number % 200}.{number % 7}", number)
        for forged in (
            MemberJoined(ghost),
            MemberFailed(ghost, "c", definite=False),
            MemberReturned(ghost),
            MemberContested(ghost, where),
            KeyRefused(where, number, held=False),
            OwnKeyRefused(where),
            StrangeMeshMet(where),
        ):
            log_event("a", forged)
        await trio.sleep(0.1)
    assert len(log.records) < 500
    log.records.clear()
    log_event("a", event)
    assert [vars(record)["event"] for record in log.records] == [type(event).__name__]


async def test_the_log_soon_says_what_became_of_a_member(
    autojump_clock: MockClock, log: Log
) -> None:
    """After an hour of flapping, the last line says that the member is dead."""
    async with trio.open_nursery() as nursery:
        nursery.start_soon(keep_log)
        for _ in range(360):
            log_event("a", MemberReturned(member("b")))
            await trio.sleep(5)
            log_event("a", MemberFailed(member("b"), "c", definite=False))
            await trio.sleep(5)
        assert len(log.records) <= 6 * 4 + 1
        await trio.sleep(11 * MINUTE)
        assert log.lines()[-1].startswith("WARNING b was declared dead: c got no response")
        nursery.cancel_scope.cancel()


async def test_a_peer_that_ends_says_what_it_left_out(autojump_clock: MockClock, log: Log) -> None:
    """A peer that ends logs the number of lines left out, and counts from zero after a restart."""
    for _ in range(2):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(keep_log)
            for _ in range(3):
                log_event("a", MemberLeft(member("b")))
            await trio.lowlevel.checkpoint()
            nursery.cancel_scope.cancel()
    assert log.lines() == ["INFO b left", "INFO b left (1 similar line suppressed)"] * 2


@pytest.mark.long
async def test_withdrawals_are_limited_for_each_instance_and_in_all(
    autojump_clock: MockClock, log: Log
) -> None:
    """Two peers replace each other's instance all day; then 10,000 instances are deregistered."""
    withdrawals = WithdrawalLog("a")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(keep_log)
        for second in range(0, 6 * 3600, 10):
            withdrawals(Withdrawn("orders", "o-1", by="b", replaced=True), float(second))
            await trio.sleep(10)
        assert len(log.records) <= 6 * 6 + 1
        log.records.clear()
        for number in range(10_000):
            withdrawals(Withdrawn("orders", f"n-{number}", by="b"), 0.0)
        assert len(log.records) <= 30 + 1
        nursery.cancel_scope.cancel()


@pytest.mark.long
@pytest.mark.parametrize("part", ["filter", "handler", "factory"])
async def test_a_log_of_the_program_that_fails_ends_no_peer(
    autojump_clock: MockClock, log: Log, capsys: pytest.CaptureFixture[str], part: str
) -> None:
    """For example, a filter that adds the id of the current request fails outside requests.

    The error is reported once.
    """

    def fail(*_: object) -> logging.LogRecord:
        raise LookupError(f"no request in the {part}")

    factory = logging.getLogRecordFactory()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("gossamer.peers.system.log._handlers._reported", set())
        if part == "factory":
            logging.setLogRecordFactory(fail)
        else:
            patch.setattr(log, "filter" if part == "filter" else "emit", fail)
        try:
            async with open_town() as town:
                peer = await town.start(1)
                peer.register("orders", port=1, check=lambda: False, every=0.1)
                await trio.sleep(10)
                assert peer.lookup("orders", all=True)
        finally:
            logging.setLogRecordFactory(factory)
    assert capsys.readouterr().err.count(f"LookupError: no request in the {part}") == 1
    assert pickle.loads(pickle.dumps(logger)) is logger


@pytest.mark.long
def test_all_loggers_of_the_library_have_the_limits() -> None:
    """A logger with another name would bypass them."""
    root = Path(gossamer.peers.__file__).parent
    made = {
        ast.literal_eval(node.args[0])
        for path in root.rglob("*.py")
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Call) and ast.unparse(node.func) == "logging.getLogger"
        if isinstance(node.args[0], ast.Constant)
    }
    # An attached program loads no peer, and logs only when its own state changes.
    made.remove("gossamer.client")
    made.remove("zeroconf")  # we only filter it
    assert made == set(LOGGERS) - {"trio.serve_listeners"}
    for name in LOGGERS:
        assert len(logging.getLogger(name).filters) == 1
