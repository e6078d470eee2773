"""`pickle` and `copy` accept errors and values, so programs can cache and send them."""

import copy
import inspect
import multiprocessing
import pickle
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from dataclasses import asdict, is_dataclass
from functools import partial
from importlib import import_module
from types import MappingProxyType

import pytest

import gossamer
from gossamer import (
    BadInput,
    ConfigError,
    GossamerError,
    GrpcCheck,
    HttpCheck,
    Lookup,
    PeerConfig,
    ProcessCheck,
    RoundRobin,
    TcpCheck,
    ThreadedPeer,
    UdpCheck,
    run_in_thread,
)
from gossamer.peers import IdTaken, Registration, RegistryConfig
from gossamer.peers.model import CheckDefinition

_MODULES = ["gossamer", "gossamer.peers", "gossamer.balance", "gossamer.client"]
# Programs that run simulations or make keys also meet the errors of these modules.
_FURTHER = ["gossamer.gossip", "gossamer.simulations"]
_PATIENCE = 60.0  # in seconds; the tests end once they have a result
# These objects run, hold connections or describe something that runs, so a copy makes no sense.
_LIVING = {
    *("Check", "CommandCheck", "Peer", "ThreadedPeer", "KeyValues", "KeyActions"),
    *("Watch", "KeyWatch", "EventWatch", "BroadcastWatch", "Balancer", "Call", "ValueKeys"),
    *("Network", "SocketNetwork", "Endpoint", "Registry", "Subscription"),
    *("Client", "ClientKeyValues", "ClientWatch", "ClientKeyWatch", "ClientEventWatch"),
    *("AsyncClient", "AsyncClientKeyValues", "AsyncClientWatch", "AsyncClientKeyWatch"),
    "AsyncClientEventWatch",
    *("AttachedPeer", "AsyncAttachedPeer", "AttachedKeyValues", "AttachedWatch"),
    *("ClientBroadcastWatch", "AsyncClientBroadcastWatch", "AttachedBroadcastWatch"),
    *("RoundRobin", "WeightedRandom", "Distances"),
    *("Handle", "AsyncHandle", "AsyncView"),
}


def _exported(*further: str) -> list[type]:
    modules = [import_module(name) for name in (*_MODULES, *further)]
    found = [getattr(each, name) for each in modules for name in dir(each) if name[0] != "_"]
    classes = [
        each for each in found if inspect.isclass(each) and each.__module__.startswith("gossamer")
    ]
    return list(dict.fromkeys(classes))


_ERRORS = [each for each in _exported(*_FURTHER) if issubclass(each, Exception)]


@pytest.fixture(scope="module")
def values() -> Iterator[list[object]]:
    """Yield an object of each class that a peer returns or that programs pass to it."""
    config = PeerConfig(
        name="a", bind="127.0.0.1:0", profile="local", protocol={"probe_interval": 0.5}
    )
    with run_in_thread(config) as peer:
        peer.joined(timeout=_PATIENCE)
        yield [config, *_answers(peer), *_given()]


def _answers(peer: ThreadedPeer) -> Iterator[object]:
    checks: list[CheckDefinition] = [{"ttl": 60, "name": "own"}]
    peer.register("orders", port=80, id="1", metadata={"team": "a"}, ports={"grpc": 81})
    peer.register("orders", port=80, id="2", tags=["v2"], checks=checks)
    peer.report_check("orders", "2", "own", "warning", output="slow")
    overridden = peer.set_status("orders", "1", "DOWN", reason="disk swap", expires=60)
    peer.begin_maintenance(reason="new kernel")
    found = peer.lookup("orders", all=True)
    assert len(found) == 2
    yield from (found, *found, overridden.override, found[1].checks[0])
    services = peer.services()
    yield from (peer.info(), *peer.members(), services, *services, peer.condition())
    yield from (*peer.events(), *peer.check_runs("orders", "2"), *peer.metrics())
    yield peer.kv.put("app/host", b"\xff\x00", ttl=60)
    yield from peer.lookup("nothing").reasons or [gossamer.Reason("alone", "no other peer")]
    yield peer.lookup("orders", tag=["!v3"], metadata={"team": "a"}, near="z1", all=True)


def _given() -> Iterator[object]:
    yield from (HttpCheck("/health", headers={"X-A": "b"}), TcpCheck(), UdpCheck(send="ping"))
    yield from (GrpcCheck(), ProcessCheck(1), RegistryConfig(instances=5))
    yield Registration(service="orders", port=80, metadata=MappingProxyType({"team": "a"}))
    yield gossamer.peers.Preserved("orders", 2, 1.5)
    yield gossamer.Traffic.read(b'canary = "v2 5%"')
    yield gossamer.PartedMember(name="b", parted=False, reason="unreached", text="b is silent")
    yield gossamer.Query("load", b"", "a")
    yield gossamer.QueryResult({"a": b"1"}, ("b",), (), {}, {"b": "suspect"}, {})
    yield gossamer.Broadcast("flush", b"\xff", "web-1", "0a-1", 1.5)
    yield gossamer.RegionInfo("us", "lost", reasons=(gossamer.Reason("region-lost", "it is cut"),))


def _through_pickle(protocol: int) -> Callable[[object], object]:
    return lambda value: pickle.loads(pickle.dumps(value, protocol))


_WAYS = [copy.copy, copy.deepcopy, *map(_through_pickle, range(pickle.HIGHEST_PROTOCOL + 1))]


@pytest.mark.sockets
def test_every_class_of_the_api_is_tried(values: list[object]) -> None:
    """When you export a class, add an object of it above, or list the class in `_LIVING`."""
    tried = {type(each) for each in values}
    left = [each.__name__ for each in _exported() if each not in {*_ERRORS, *tried}]
    assert sorted(left) == sorted(_LIVING)


@pytest.mark.sockets
def test_values_are_copied(values: list[object]) -> None:
    """A copy has the same class, value and text."""
    for value in values:
        for way in _WAYS:
            copied = way(value)
            assert type(copied) is type(value)
            assert copied == value
            assert repr(copied) == repr(value)


@pytest.mark.sockets
def test_dataclasses_become_dicts(values: list[object]) -> None:
    for value in values:
        if is_dataclass(value) and not isinstance(value, type | Registration):  # that is no result
            assert asdict(value)


def _make(kind: type[Exception]) -> Exception:
    """Return an error of this class, with a text for each argument."""
    if "__init__" not in vars(kind) and not issubclass(kind, GossamerError):
        return kind("a sentence")
    wanted = inspect.signature(kind).parameters.values()
    by_name = {each.name: f"a {each.name}" for each in wanted if each.kind is each.KEYWORD_ONLY}
    by_place = [f"a {each.name}" for each in wanted if each.kind is each.POSITIONAL_OR_KEYWORD]
    return kind(*by_place, **by_name)


@pytest.mark.parametrize("kind", _ERRORS, ids=lambda kind: kind.__name__)
def test_errors_are_copied(kind: type[Exception]) -> None:
    """A copy has the same class, message and attributes, including added notes."""
    error = _make(kind)
    error.add_note("while the program started")
    for way in _WAYS:
        copied = way(error)
        assert type(copied) is kind
        assert str(copied) == str(error)
        assert vars(copied) == vars(error)


class _Refused(BadInput):
    """A program's own error class, with its own constructor."""

    def __init__(self, *, limit: int) -> None:
        super().__init__("port", f"no port below {limit} is allowed here")
        self.limit = limit


def test_errors_of_programs_are_copied() -> None:
    """A program's own subclass needs no extra code, whatever its constructor takes."""
    copied = pickle.loads(pickle.dumps(_Refused(limit=1024)))
    assert (copied.limit, copied.field) == (1024, "port")
    assert str(copied) == "no port below 1024 is allowed here"


def test_an_owner_stays_known_in_a_copy() -> None:
    """A copied error about a taken id still names the owner."""
    error = IdTaken("orders-1 is taken", owner="b", address="10.0.0.2:80")
    assert copy.deepcopy(error).owner == "b"


@pytest.mark.processes
def test_a_pool_of_processes_returns_answers_and_errors(values: list[object]) -> None:
    """Lookups and instances pass between processes, and an error does not break the pool."""
    found = next(each for each in values if isinstance(each, Lookup))
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        refused = pool.submit(partial(PeerConfig, name="with spaces"))
        with pytest.raises(ConfigError, match="name must not contain spaces") as caught:
            refused.result(_PATIENCE)
        assert caught.value.field == "name"
        assert pool.submit(RoundRobin(), found).result(_PATIENCE) == found[0]


@pytest.mark.processes
def test_a_multiprocessing_pool_returns_errors() -> None:
    """The pool would wait forever for an error that cannot be unpickled."""
    with multiprocessing.get_context("spawn").Pool(1) as pool:
        refused = pool.apply_async(PeerConfig, kwds={"bind": "127.0.0.1:notaport"})
        with pytest.raises(GossamerError) as caught:
            refused.get(_PATIENCE)
    assert caught.value.field == "bind"
