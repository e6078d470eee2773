"""Settings that are meant for other hosts need a secret, or `trust_network`."""

import pytest
from real.command_line import gossamer
from virtual.whole_peers import open_town

from gossamer.peers import ConfigError, PeerConfig, open_peer
from gossamer.peers.runtime.settings import check_api_exposure, check_gossip_exposure

FOR_OTHER_HOSTS = [
    {"join": "10.0.0.7"},
    {"join": ["127.0.0.1", "seed.example"]},
    {"join": "file:/etc/seeds"},
    {"join": "srv:seeds.example"},
    pytest.param({"join": "mdns:shop"}, marks=pytest.mark.extras),
    {"bind": "10.0.0.7:7940"},
    {"bind": "web-1"},
    {"advertise": "10.0.0.7"},
    {"advertise": "interface:eth0"},
    {"advertise": "10.0.0.7", "bind": "127.0.0.1"},
]


@pytest.mark.parametrize("settings", FOR_OTHER_HOSTS)
async def test_gossip_for_other_hosts_needs_a_key(settings):
    with pytest.raises(ConfigError, match=r"needs a key.*GOSSAMER_TRUST_NETWORK=gossip") as refused:
        async with open_peer(PeerConfig(**settings, trust_network="api")):
            pytest.fail("it has started")
    assert refused.value.field == next(iter(settings))


@pytest.mark.parametrize("settings", FOR_OTHER_HOSTS)
def test_a_key_or_the_opt_out_allows_other_hosts(settings, monkeypatch):
    check_gossip_exposure(PeerConfig(**settings, key_file="mesh.key"))
    check_gossip_exposure(PeerConfig(**settings, trust_network="gossip"))
    for name, value in ("GOSSAMER_TRUST_NETWORK", "gossip"), ("GOSSAMER_MESH_KEY", "1:key"):
        with monkeypatch.context() as variables:
            variables.setenv(name, value)
            check_gossip_exposure(PeerConfig(**settings))


def test_one_machine_needs_no_secret():
    for config in (
        PeerConfig(http="localhost:8761", dns="0.0.0.0:8600", probes="0.0.0.0:8762"),
        PeerConfig.local(),
        PeerConfig(bind="0.0.0.0:7941-7960", join=["LocalHost", "[::1]:7940", "127.0.0.2"]),
        PeerConfig(bind="[::]", advertise="127.0.0.1"),
        PeerConfig(bind="127.0.0.1:0", join=["file:seeds", "seed.example"]),
    ):
        check_gossip_exposure(config)
        check_api_exposure(config)


@pytest.mark.parametrize("front", ["http", "consul", "nacos", "xds"])
@pytest.mark.parametrize("address", ["0.0.0.0:9000", "[::]:9000", "172.17.0.1:9000", "web-1:9000"])
def test_an_api_beyond_loopback_needs_tokens(front, address):
    config = PeerConfig(serve={front: ["127.0.0.1:8000", address]}, key_file="mesh.key")
    with pytest.raises(ConfigError, match="give tokens") as refused:
        check_api_exposure(config.merge(trust_network="gossip"))
    assert refused.value.field == front
    check_api_exposure(config.merge(trust_network="api"))
    check_api_exposure(config.merge(http_token_file="tokens.toml"))
    with_tls = config.merge(http_cert="peer.pem", http_key="peer.key")
    check_api_exposure(with_tls.merge(http_client_ca="ca.pem"))
    with pytest.raises(ConfigError, match="give tokens"):
        check_api_exposure(with_tls)


@pytest.mark.parametrize("text", ["gossip,api", "API, Gossip", '"gossip api"', "api\ngossip,"])
def test_the_variable_may_be_written_in_any_ordinary_way(text, monkeypatch):
    monkeypatch.setenv("GOSSAMER_TRUST_NETWORK", text)
    settings = {"join": "10.0.0.7", "http": "0.0.0.0:8761"}
    for config in PeerConfig(**settings), PeerConfig.from_env(**settings):
        check_gossip_exposure(config)
        check_api_exposure(config)
    with pytest.raises(ConfigError, match="needs a key"):
        check_gossip_exposure(PeerConfig(**settings, trust_network="off"))


@pytest.mark.parametrize("text", ["true", "1", "all", "gossip,off"])
def test_the_opt_out_must_name_what_it_opens(text, monkeypatch):
    with pytest.raises(ConfigError, match="gossip, api, or gossip,api"):
        PeerConfig(trust_network=text)
    monkeypatch.setenv("GOSSAMER_TRUST_NETWORK", text)
    with pytest.raises(ConfigError, match=r"^GOSSAMER_TRUST_NETWORK.* gossip,api"):
        check_gossip_exposure(PeerConfig())


@pytest.mark.parametrize(
    ("variables", "remedy"),
    [
        ({"GOSSAMER_JOIN": "10.0.0.7", "GOSSAMER_KEY_FILE": ""}, "key_file"),
        ({"GOSSAMER_HTTP_BIND": "0.0.0.0:8761"}, "http_token_file"),
    ],
)
def test_validate_gives_the_error_of_the_start(variables, remedy, tmp_path):
    (file := tmp_path / "gossamer.toml").touch()
    refused = gossamer("validate", str(file), **variables)
    assert (refused.code, remedy in refused.err) == (2, True), refused.err
    trusting = {**variables, "GOSSAMER_TRUST_NETWORK": "gossip,api"}
    assert gossamer("validate", str(file), **trusting).code == 0


async def test_a_peer_of_a_test_mesh_needs_no_key_at_a_reload(autojump_clock):
    async with open_town() as town:
        peer = await town.start(2)
        assert (await peer._fronts.settings.reload())["refused"] == []
