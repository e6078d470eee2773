"""Encoding long responses must not block the event loop."""

import trio

from gossamer.peers.fronts.nacos.server import _long_json
from gossamer.peers.system.http import Pacer, _pacing, encode_json


async def test_concurrent_long_responses_take_turns(monkeypatch):
    clients, slices, per_pass = 20, 5, [0]
    document = list(range(slices * _long_json._ITEMS))

    class Passes(trio.abc.Instrument):
        def before_io_wait(self, timeout):
            per_pass.append(0)

    def encode(items):
        per_pass[-1] += 1
        return encode_json(items)

    monkeypatch.setattr(_long_json, "encode_json", encode)
    monkeypatch.setattr(_pacing, "perf_counter", lambda: 0.02 * sum(per_pass))
    trio.lowlevel.add_instrument(Passes())
    async with trio.open_nursery() as nursery:
        for _ in range(clients):
            nursery.start_soon(_long_json.encode_in_steps, document, Pacer())
    assert sum(per_pass) == clients * slices
    _, *after_head_start = filter(None, per_pass)
    assert max(after_head_start) == 1
