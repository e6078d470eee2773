"""A peer that follows a gateway's log marks the instances that fail there, at their owners."""

import gc
import json
import logging
import os
import random
from contextlib import asynccontextmanager

import pytest
import trio
from virtual.whole_peers import open_town, until, vanish

from gossamer import BadInput
from gossamer.peers.model.failing import Outcome
from gossamer.peers.model.response_log import MAX_BYTES, MAX_LINES, read_responses
from gossamer.peers.model.witnesses import SWITCH
from gossamer.peers.runtime.peer._gateway_log import LogFile
from gossamer.peers.runtime.peer._testimony import LOG_QUERY

PORTS = 8001, 8002, 8003
CLIENTS = "192.0.2.1", "192.0.2.2", "192.0.2.3", "192.0.2.4"
HOST = "10.1.0.1"


def line(address="a:1", status=500, client="c", **others):
    fields = {"ServiceAddr": address, "OriginStatus": status, "ClientHost": client}
    fields |= {"RequestMethod": "GET", "RequestPath": "/orders/1", **others}
    return json.dumps(fields).encode() + b"\n"


class Site:
    """Three instances, and a gateway that calls them as its peer says."""

    def __init__(self, town, owner, reader, log):
        self.town, self.owner, self.reader, self.log = town, owner, reader, log
        self._rng = random.Random(1)

    def register(self, port, **fields):
        self.owner.register("orders", id=str(port), address=HOST, port=port, **fields)

    def failing(self):
        return [each.port for each in self.owner.lookup("orders") if each.failing]

    async def call(self, seconds, status_of):
        """Make 20 calls a second; return how many have failed."""
        failed = 0
        for _ in range(20 * seconds):
            instance, client = self.reader.choose("orders"), self._rng.choice(CLIENTS)
            status = status_of(instance.port, client)
            with self.log.open("ab") as file:
                file.write(line(instance.netloc, status, client))
            failed += status >= 500
            await trio.sleep(0.05)
        return failed


def first_is_broken(port, _):
    return 500 if port == PORTS[0] else 200


@asynccontextmanager
async def open_site(tmp_path, **fields):
    log = tmp_path / "access.log"
    log.write_bytes(b"".join(line(f"{HOST}:{PORTS[1]}", 500, each) for each in CLIENTS * 9))
    async with open_town() as town:
        site = Site(town, await town.start(1), await town.start(2, gateway_log=log), log)
        for port in PORTS:
            site.register(port, **fields)
        await trio.sleep(2)
        assert not site.failing(), "old lines count"
        yield site


@pytest.mark.long
async def test_a_minute_of_errors_fails_few_calls(autojump_clock, tmp_path):
    async with open_site(tmp_path) as site:
        await site.call(3, lambda *_: 200)
        assert await site.call(60, first_is_broken) <= 25
        marked = site.reader.find("orders", "8001")
        assert marked.failing_reason.endswith("few or none succeed, by a gateway's log")
        assert marked.failing_tentative
        await site.call(32, lambda *_: 200)
        assert not site.failing()


@pytest.mark.long
async def test_a_new_registration_does_not_inherit_a_long_mark(autojump_clock, tmp_path):
    async with open_site(tmp_path) as site:
        await site.call(35, first_is_broken)
        assert site.failing() == [8001]
        site.owner.deregister("orders", "8001")
        site.register(8001)
        for _ in range(5):
            await trio.sleep(1)  # without calls, whose success would end the mark anyway
            assert not site.failing()


@pytest.mark.long
async def test_one_client_moves_no_calls(autojump_clock, tmp_path):
    async with open_site(tmp_path) as site:
        for _ in range(100):
            with site.log.open("ab") as file:
                file.write(line(f"{HOST}:8001") * 5)
            await trio.sleep(0.1)
            assert not site.failing()
        assert site.owner.find("orders", "8001").failing_requests == "most"


@pytest.mark.long
async def test_a_shared_outage_leaves_all_instances_in_use(autojump_clock, tmp_path):
    async with open_site(tmp_path) as site:
        await site.call(15, lambda *_: 500)
        assert {site.reader.choose("orders").port for _ in range(100)} == {*PORTS}
        await site.call(5, lambda *_: 200)
        assert not site.failing()


@pytest.mark.long
async def test_a_mark_stays_short_after_a_shared_outage(autojump_clock, tmp_path):
    async with open_site(tmp_path) as site:
        await site.call(3, lambda *_: 500)
        await site.call(12, first_is_broken)  # its mark ends, and returns
        assert site.failing() == [8001]
        await until(lambda: not site.failing(), 4.5)


@pytest.mark.long
async def test_a_lone_instance_keeps_its_calls(autojump_clock, tmp_path):
    async with open_site(tmp_path) as site:
        for port in PORTS[1:]:
            site.owner.deregister("orders", str(port))
        await trio.sleep(1)
        assert await site.call(4, first_is_broken) == 80
        assert site.failing() == [8001]


@pytest.mark.long
@pytest.mark.parametrize(
    ("fields", "status"),
    [({"metadata": {SWITCH: "helper"}}, 500), ({"metadata": {SWITCH: "off"}}, 500), ({}, 502),
     ({}, 504)],
)  # fmt: skip
async def test_what_marks_nothing(autojump_clock, tmp_path, fields, status):
    async with open_site(tmp_path, **fields) as site:
        await site.call(4, lambda port, _: status if port == 8001 else 200)
        assert not site.owner.find("orders", "8001").failing_reason


@pytest.mark.long
async def test_a_mark_ends_with_its_reader_and_leaves_no_garbage(autojump_clock, tmp_path):
    async with open_site(tmp_path) as site:
        await site.call(4, first_is_broken)
        gc.collect()
        gc.disable()
        try:
            await site.call(6, first_is_broken)
            site.owner.deregister("orders", "8002")
            await trio.sleep(1)
            assert gc.collect() == 0
        finally:
            gc.enable()
        assert site.failing() == [8001]
        vanish(site.town.network, site.reader)
        await until(lambda: not site.failing(), 5.5)


async def test_no_interface_can_send_or_handle_the_query(autojump_clock):
    async with open_town() as town:
        peer = await town.start(1)
        with pytest.raises(BadInput):
            await peer.query(LOG_QUERY, b"[]")
        with pytest.raises(BadInput):
            peer.answer(LOG_QUERY, print)


@pytest.mark.parametrize(
    ("kind", "cause"),
    [("missing", "No such file"), ("pipe", "no regular file"), ("text", "has no JSON lines")],
)
async def test_a_useless_file_causes_one_warning(autojump_clock, tmp_path, caplog, kind, cause):
    log = tmp_path / "access.log"
    if kind == "pipe":
        os.mkfifo(log)
    async with open_town() as town:
        await town.start(1, gateway_log=log)
        for _ in range(10):
            if kind == "text":
                with log.open("a") as file:
                    file.write('::1 - - "GET /\x1b[2J HTTP/1.1" 500\n' * 10)
            await trio.sleep(0.5)
    (warning,) = (each for each in caplog.records if "gateway's log" in each.getMessage())
    assert warning.levelno == logging.WARNING
    assert cause in warning.getMessage()
    assert "\x1b" not in warning.getMessage()


@pytest.mark.parametrize("way", ["rename", "truncate"])
def test_a_rotated_file_is_followed(tmp_path, way):
    log = tmp_path / "access.log"
    log.write_bytes(b"old\n" * 9)
    file = LogFile(log)
    assert file.take() == b""
    if way == "rename":
        log.rename(tmp_path / "access.log.1")
    log.write_bytes(b"")
    file.take()
    log.write_bytes(b"one\ntw")
    assert file.take() == b"one\n"
    log.write_bytes(b"one\ntwo\n")
    assert file.take() == b"two\n"


def test_the_old_lines_of_another_file_do_not_count(tmp_path):
    log, other = tmp_path / "access.log", tmp_path / "other.log"
    log.touch()
    other.write_bytes(b"old\n")
    file = LogFile(log)
    file.take()
    other.replace(log)
    assert file.take() == b""


def test_an_endless_line_is_read_once_and_not_kept(tmp_path):
    log = tmp_path / "access.log"
    log.touch()
    file = LogFile(log)
    file.take()
    with log.open("ab", buffering=0) as writer:
        writer.write(b"x" * 3 * MAX_BYTES)
        assert file.take() == b""
        writer.write(b"\n" + line())
        assert file.take() == b"\n" + line()


@pytest.mark.parametrize(
    "written",
    [
        line(status="500"),
        line(address="b:2, a:1"),
        line(client="127.0.0.1, c, d"),
        line().replace(b"\n", b"\r\n"),
        b"\xef\xbb\xbf" + line(),
        b"Jan 10 09:00:00 host haproxy[7]: " + line(),
        line().replace(b"/orders", b"/\xff\x01"),
        b"\n\n" + line() + b'{"half',
    ],
)
def test_the_forms_of_a_line(written):
    assert read_responses(written).outcomes == {"a:1": (Outcome("c", "failed"),)}


@pytest.mark.parametrize(
    "written",
    [
        line(status=404), line(status=0), line(status=101), line(address=""),
        line(RequestMethod="OPTIONS"), line(RequestPath="/api/health?deep=1"),
        line(**{"request_User-Agent": "kube-probe/1.35"}),
        line(status="-"), line(status=None), line(status=1e999), line(address=[1]),
        line(client={1: 2}), line(RequestPath=7),
        b'{"a":' + b"[" * 200_000 + b"\n", b"{}\n", b"\x00\n",
        b"::1 - " + line().rstrip() + b' [date] "GET /" 200\n',
    ],
    ids=lambda written: str(len(written)),
)  # fmt: skip
def test_lines_that_do_not_count(written):
    assert read_responses(written).outcomes == {}


def test_the_work_for_a_piece_is_limited():
    assert read_responses(b"{\n" * MAX_BYTES).other == MAX_LINES
    (outcome,) = read_responses(line(client="c" * 100_000)).outcomes["a:1"]
    assert len(outcome.caller) == 64
