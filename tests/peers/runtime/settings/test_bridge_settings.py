"""The settings of a bridge, as arguments, in files and in variables."""

import pytest

from gossamer.peers import ConfigError, PeerConfig
from gossamer.peers.runtime.settings import ports_to_try

BRIDGE = {"region": "eu", "bridge": "0.0.0.0:7941", "bridge_key_file": "/keys"}


@pytest.mark.parametrize(
    ("wrong", "field", "words"),
    [
        ({"region": None}, "bridge", "the setting region"),
        ({"bridge_key_file": None}, "bridge", "the setting bridge_key_file"),
        ({"bridge": "7941"}, "bridge", "a port without a host"),
        ({"bind": "0.0.0.0:7941"}, "bridge", "both use port 7941"),
        ({"http": "127.0.0.1:7941"}, "bridge", "both use port 7941"),
        ({"bridge_join": ["us.example"]}, "bridge_join", "has no port"),
        ({"bridge_advertise": "0.0.0.0"}, "bridge_advertise", "not an address"),
        ({"bridge_advertise": "a:b"}, "bridge_advertise", "bridge_advertise 'a:b'"),
        ({"export_keys": [""]}, "export_keys", "must not be empty"),
        ({"export_keys": ""}, "export_keys", "must not be empty"),
        ({"export": [f"s{each}" for each in range(257)]}, "export", "at most 256"),
        ({"routed": "no"}, "routed", "true or false"),
    ],
)
def test_a_wrong_setting_is_named(wrong, field, words):
    with pytest.raises(ConfigError, match=words) as refused:
        PeerConfig(**BRIDGE | wrong)
    assert refused.value.field == field


@pytest.mark.parametrize(
    "given",
    [
        {"bridge_join": ["us:7941"]},
        {"bridge_advertise": "10.0.0.1"},
        {"bridge_key_file": "/keys"},
        {"export": ["orders"]},
        {"export_keys": ["flags/"]},
        {"routed": True},
    ],
)
def test_only_a_bridge_has_its_settings(given):
    with pytest.raises(ConfigError, match="is only for a bridge") as refused:
        PeerConfig(region="eu", **given)
    assert [refused.value.field] == list(given)


def test_a_file_and_variables_give_the_same(tmp_path, monkeypatch):
    file = tmp_path / "peer.toml"
    file.write_text(
        'region = "eu"\nbridge = "0.0.0.0:7941"\nbridge-key-file = "/keys"\nrouted = true\n'
        'bridge-join = ["us:1", "ap:1"]\nexport = ["shop-*", "db"]\nexport-keys = ["flags/"]\n'
    )
    written = PeerConfig.from_toml(file, name="a", services_file=file)
    texts = {"bridge_join": "us:1,ap:1", "export": "shop-*, db", "export_keys": "flags/"}
    for name, text in (BRIDGE | texts | {"routed": "yes"}).items():
        monkeypatch.setenv(f"GOSSAMER_{name.upper()}", text)
    assert PeerConfig.from_env(name="a", services_file=file) == written
    assert (written.export, written.routed) == (("shop-*", "db"), True)


def test_off_cancels_all_settings_of_a_bridge():
    bridge = PeerConfig(name="a", **BRIDGE, export=["orders"], routed=True)
    assert bridge.merge(bridge="off") == PeerConfig(name="a", region="eu")


def test_gossip_leaves_the_port_of_the_bridge_free():
    assert list(ports_to_try(PeerConfig(**BRIDGE)))[:2] == [7940, 7942]
