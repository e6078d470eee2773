"""Where a sidecar receives calls if `--inbound` is not given."""

from types import SimpleNamespace

import pytest
from virtual.whole_peers import alive, open_town, until

from gossamer.cli.common.failures import UserError
from gossamer.cli.exec._envoy_process import _default_inbound_host
from gossamer.peers.runtime.peer import _other_hosts
from gossamer.simulations.network import MemoryHost


def proxy(tls=None):
    return SimpleNamespace(port=6379, tls=tls and SimpleNamespace(mode=tls))


async def test_other_hosts_may_call_only_with_tls_or_the_opt_out(monkeypatch, autojump_clock):
    monkeypatch.setattr(_other_hosts, "SocketNetwork", MemoryHost)
    async with open_town() as town:
        peer = await town.start(1, trust_network="gossip")
        beside = await town.start(2, ip="10.0.0.1", bind="10.0.0.1:7941")
        assert _default_inbound_host(beside, proxy()) == "127.0.0.1"
        assert _default_inbound_host(peer, proxy("required")) == "10.0.0.1"

        trusting = await town.start(3, trust_network="gossip,api")
        assert _default_inbound_host(trusting, proxy()) == "10.0.0.3"
        await until(lambda: alive(beside) == 3, 10)
        for each, spec in (peer, proxy()), (peer, proxy("optional")), (beside, proxy()):
            with pytest.raises(UserError, match="Every host could call port 6379"):
                _default_inbound_host(each, spec)
