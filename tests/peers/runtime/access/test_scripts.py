"""Over an API, only a caller with a token or a certificate may define a script check."""

import pytest
from vendors.consul import open_client
from virtual.whole_peers import open_town

from gossamer.peers import PeerConfig, Registration
from gossamer.peers.runtime.access import Authenticator
from gossamer.peers.system.http import HttpError, RemoteEnd, Request, begin_request

TOKEN = "t" * 24
TOKENS = f'[anonymous]\nscopes = ["all"]\n[ops]\ntoken = "{TOKEN}"\nscopes = ["all"]\n'
CHECK = {"Args": ["true"], "Interval": "1h"}
ROUTES = [
    ("agent/service/register", {"Name": "db", "Port": 80, "Check": CHECK}),
    ("agent/check/register", {"Name": "disk", "ServiceID": "web", **CHECK}),
    ("agent/check/register", {"Name": "disk", **CHECK}),
]


@pytest.mark.processes
@pytest.mark.parametrize("has_tokens", [False, True])
@pytest.mark.parametrize(("path", "body"), ROUTES)
async def test_consuls_routes_need_a_token(path, body, has_tokens, tmp_path):
    (file := tmp_path / "tokens.toml").write_text(TOKENS)
    file.chmod(0o600)
    config = PeerConfig(allow_scripts=True, trust_network="api")
    access = Authenticator(config.merge(http_token_file=file if has_tokens else None))
    async with (
        open_town() as town,
        open_client(await town.start(1, allow_scripts=True), access) as client,
    ):
        web = {"Name": "web", "Port": 80}
        assert (await client.put("agent/service/register", web)).status == 200
        assert (await client.put(path, body)).status == 401
        status = (await client.put(path, body, X_Consul_Token=TOKEN)).status
        assert status == (200 if has_tokens else 401)


@pytest.mark.parametrize("is_change", [False, True])
async def test_the_rule_is_in_the_guard_of_all_apis(is_change, autojump_clock):
    access = Authenticator(PeerConfig(allow_scripts=True))
    checks = [{"tcp": True}, {"script": "true"}]
    async with open_town() as town:
        peer = await town.start(1, allow_scripts=True)
        caller = access.identify(Request("PUT", (), "", ()), RemoteEnd())
        begin_request(caller, lambda: caller)
        wanted = Registration(service="db", port=80, checks=checks, is_change=is_change)
        with pytest.raises(HttpError, match="A script check needs a token"):
            access.guard(peer, lambda _: ()).register_or_replace(wanted)
        assert not peer.lookup("db", all=True)
