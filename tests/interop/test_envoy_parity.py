"""A call through sidecars ends as a direct call does.

Each row of `TABLE` makes the same calls directly and through real sidecars, and compares what the
callers got. Its pauses are real, since Envoy's timers are the subject.
"""

import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, closing
from functools import partial

import pytest
from real.needed import only_all
from real.ports import free_address, free_port
from real.processes import GOSSAMER, Peers, eventually
from vendors.eureka_programs import CLIENTS, Program, ends
from vendors.paced_calls import (
    HOME,
    LIMIT,
    MIB,
    Grpc,
    Http,
    HttpClose,
    Tcp,
    blocks,
    checksum,
    outcome,
    paced,
)
from vendors.xds_programs import ENVOY

pytestmark = only_all

PROTOCOLS = {Http: "http", HttpClose: "http", Grpc: "grpc", Tcp: "tcp"}
PAUSE = 1.5
"""Longer than Envoy's delayed close, and than the idle timeout of our clusters."""


class Site:
    """A calling sidecar, and a server under a sidecar for each protocol, which names its service.

    The HTTP and gRPC servers also stand for further services, such as `grpc-other`.
    """

    def __init__(self, folder, stack):
        self._folder, self._stack = folder, stack
        self.hub = Peers(folder, stack).start("hub")
        self.programs, self.inbound, self.sidecars = {}, {}, {}
        self.outbound, self.upstream = free_port(), free_port()
        flags = "--outbound", f"{HOME}:{self.outbound}", "--upstream", f"tcp={self.upstream}"
        self._start("caller", free_port(), *flags, "--", "sleep", "900")
        for protocol in ("http", "grpc", "tcp"):
            port = free_port()
            server = sys.executable, str(CLIENTS / "paced_server.py"), str(port), protocol
            flags = "--outbound", free_address(), "--scheme", protocol
            self._start(protocol, port, *flags, "--", *server)
        for kind in PROTOCOLS:
            self.through_sidecars(kind).close()

    def _start(self, service, port, *words):
        self.programs[service], self.inbound[service] = port, free_port()
        flags = ["--bind", f"{HOME}:0", "--join", self.hub.gossip, "--envoy", str(ENVOY)]
        flags += ["--port", str(port), "--inbound", f"{HOME}:{self.inbound[service]}"]
        command = [*GOSSAMER, "sidecar", service, *flags, *words]
        self.sidecars[service] = ends(self._stack, Program(self._folder, service, command))
        self._stack.callback(self.sidecars[service].stop)

    def directly(self, kind, _variant=""):
        """Return a client of the program's own port."""
        return kind(PROTOCOLS[kind], self.programs[PROTOCOLS[kind]])

    def at_inbound_port(self, kind):
        """Return a client that has no sidecar itself."""
        return kind(PROTOCOLS[kind], self.inbound[PROTOCOLS[kind]])

    def through_sidecars(self, kind, variant=""):
        """Return a client of the calling sidecar, once that knows the service."""
        service = protocol = PROTOCOLS[kind]
        if variant:
            service = f"{protocol}-{variant}"
            # The caller's program does not listen, so its Envoy is that of a dead program.
            dead = {"dead-sidecar": [free_port()], "dead-program": [self.inbound["caller"]]}
            for port in (*dead.get(variant, ()), self.inbound[protocol]):
                self.hub.register(service, str(port), address=HOME, port=port, ttl=900)
        client = kind(service, self.upstream if kind is Tcp else self.outbound)
        eventually(lambda: upload(client) == "whole", LIMIT, pause=0.5)
        return client


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with ExitStack() as stack:
        yield Site(tmp_path_factory.mktemp("site"), stack)


def download(client, size, pace=iter, **order):
    return outcome(pace(client.call(send=size, **order)), blocks(size))


def upload(client, size=1, pace=iter, **order):
    crc = b"%d" % checksum(blocks(size))
    return outcome(client.call(pace(blocks(size)), **order), [crc])


def at_once(call, sizes):
    with ThreadPoolExecutor(len(sizes)) as threads:
        return list(threads.map(call, sizes))


def slow_readers(connect):
    pace = partial(paced, every=1, pause=0.1)
    return at_once(partial(download, connect(), pace=pace), [4 * MIB, 5 * MIB])


def pausing_readers(connect):
    """With some of these sizes, the response's end waits in Envoy during the pause."""

    def pace(chunks):
        yield next(chunks)
        time.sleep(2 * PAUSE)
        yield from chunks

    return at_once(partial(download, connect(), pace=pace), range(3 * MIB, 7 * MIB, 8))


def slow_and_pausing_writers(connect):
    paces = partial(paced, every=1, pause=0.05), partial(paced, every=20, pause=PAUSE)
    return at_once(partial(upload, connect(), 2 * MIB), paces)


def server_reads_late(connect):
    return [upload(connect(), 40 * MIB, wait=PAUSE)]


def server_pauses(connect):
    return [download(connect(), 1, gap=PAUSE)]


def large_bodies(connect):
    return [transfer(connect(), 50 * MIB) for transfer in (upload, download)]


def burst(connect):
    """The server pauses, so that its accept queue overflows."""
    client = connect()
    return at_once(lambda seconds: upload(client, 0, block=seconds), [4] + [0.002] * 599)


def burst_on_one_channel(connect):
    return at_once(partial(upload, connect(), wait=PAUSE), [0] * 150)


def cancelled_calls(connect):
    client = connect()
    for _ in range(20):
        with closing(client.call(send=100 * MIB)) as response:
            next(response)
    return [upload(client)]


def early_responses(connect):
    return at_once(partial(upload, connect(), refuse=True), [1, MIB, 20 * MIB] * 10)


def aborted_response(connect):
    return [download(connect(), MIB, abort=True, timeout=5)]


def bystanders(connect, client, transfer):
    """Call another service, then the same one; so much data lets unread streams fill up too."""
    clients = [connect("other") for _ in range(3)] + [client]
    return [transfer(bystander, 20 * MIB, timeout=15) for bystander in clients]


def beside_unread_responses(connect):
    client = connect()
    with ExitStack() as stack:
        for _ in range(3):
            next(stack.enter_context(closing(client.call(send=1000 * MIB))))
        return bystanders(connect, client, download)


def beside_unread_requests(connect):
    with ThreadPoolExecutor() as threads, closing(connect()) as client:
        for _ in range(3):
            threads.submit(list, client.call(blocks(1000 * MIB), wait=LIMIT))
        return bystanders(connect, client, upload)


def beside_missed_deadlines(connect):
    """Only the other service's streams count: Envoy may reset the channel that cancels."""
    client, others = connect(), [connect("other") for _ in range(8)]
    with ThreadPoolExecutor(60) as callers, ThreadPoolExecutor(len(others)) as threads:
        missed = [callers.submit(upload, client, 0, wait=5, timeout=0.3) for _ in range(1200)]

        def outlast(chunks):
            yield from chunks
            wait(missed)

        streams = [threads.submit(upload, other, pace=outlast) for other in others]
        return [future.result() for future in streams]


def beside_dead_sidecar(connect, variant="dead-sidecar", size=16 * MIB - 1):
    """The bodies are just below the limit for retries, and no call waits for a connect timeout."""
    return at_once(partial(upload, connect(variant), timeout=15), [size] * 6)


def beside_dead_program(connect):
    return beside_dead_sidecar(connect, "dead-program")


def short_uploads_beside_dead_program(connect):
    """Over HTTP/1, a long upload can miss the early response that allows its retry."""
    return beside_dead_sidecar(connect, "dead-program", size=1)


EVERY = Http, Grpc, Tcp
# The calls, their clients, and the outcome of each call.
TABLE = [
    (slow_readers, (HttpClose, Grpc, Tcp), "whole"),
    (pausing_readers, (HttpClose, *EVERY), "whole"),
    (slow_and_pausing_writers, EVERY, "whole"),
    (server_reads_late, EVERY, "whole"),
    (server_pauses, EVERY, "whole"),
    (large_bodies, EVERY, "whole"),
    (burst, (Http, Tcp), "whole"),
    (burst_on_one_channel, (Grpc,), "whole"),
    (cancelled_calls, EVERY, "whole"),
    (early_responses, (Grpc,), "OUT_OF_RANGE"),
    (aborted_response, (Http,), "broken"),
    (aborted_response, (Grpc,), "ABORTED"),
    (beside_unread_responses, (Http, Grpc), "whole"),
    (beside_unread_requests, (Grpc,), "whole"),
    (beside_missed_deadlines, (Grpc,), "whole"),
    (beside_dead_sidecar, (Http, Grpc), "whole"),
    (beside_dead_program, (Grpc,), "whole"),
    (short_uploads_beside_dead_program, (Http,), "whole"),
]


def count_outcomes(calls, route, kind):
    with ExitStack() as stack:
        return Counter(calls(lambda *variant: stack.enter_context(closing(route(kind, *variant)))))


@pytest.mark.parametrize(
    ("calls", "kind", "expected"),
    [(calls, kind, expected) for calls, kinds, expected in TABLE for kind in kinds],
)
def test_calls_end_as_direct_ones_do(site, calls, kind, expected):
    direct = count_outcomes(calls, site.directly, kind)
    assert set(direct) == {expected}
    assert count_outcomes(calls, site.through_sidecars, kind) == direct


@pytest.mark.parametrize("kind", [Http, HttpClose])
def test_an_upload_that_is_refused_early_fails_visibly(site, kind):
    """The inbound port closes at once, so the caller's Envoy may lose the response."""
    outcomes = count_outcomes(early_responses, site.through_sidecars, kind)
    assert set(outcomes) - {"503"} == {"413"}


def test_a_long_upload_beside_a_dead_program_arrives_whole_or_fails_visibly(site):
    outcomes = count_outcomes(beside_dead_program, site.through_sidecars, Http)
    assert set(outcomes) - {"503"} == {"whole"}


@pytest.mark.parametrize(
    ("calls", "kind"),
    [(pausing_readers, Http), (pausing_readers, HttpClose), (slow_readers, HttpClose)],
)
def test_a_slow_caller_without_a_sidecar_gets_the_whole_response(site, calls, kind):
    assert set(count_outcomes(calls, site.at_inbound_port, kind)) == {"whole"}
