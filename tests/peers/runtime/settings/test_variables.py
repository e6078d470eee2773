"""Settings from environment variables, for `PeerConfig.from_env` and the command line."""

from collections.abc import Callable
from dataclasses import fields
from pathlib import Path

import pytest

from gossamer.cli.commands.run import read_settings, run, user_error
from gossamer.gossip import compose, the_setting
from gossamer.peers import ConfigError, PeerConfig
from gossamer.peers.runtime.settings import variable_for

Export = Callable[..., None]


@pytest.fixture
def export(monkeypatch: pytest.MonkeyPatch) -> Export:
    monkeypatch.setattr("gossamer.cli.commands.run._variables", {})

    def set_all(**variables: object) -> None:
        for name, value in variables.items():
            monkeypatch.setenv(f"GOSSAMER_{name}", str(value))

    return set_all


@pytest.mark.parametrize(
    ("variable", "text", "settings"),
    [
        ("JOIN", "a:7940,b:7940", {"join": ["a:7940", "b:7940"]}),
        ("JOIN", " a , [::1]:7941,\nsrv:b,\r\n", {"join": ["a", "[::1]:7941", "srv:b"]}),
        ("JOIN", " , ", {}),
        ("CLUSTER", '"shop"', {"cluster": "shop"}),
        ("ZONE", "1", {"zone": "1"}),
        ("ZONE", "", {}),
        ("BIND", "[::]:7940-7960 ", {"bind": "[::]:7940-7960"}),
        ("DATA_DIR", "/a,b c", {"data_dir": "/a,b c"}),
        ("HTTP_BIND", "a:1,b:2", {"http": ["a:1", "b:2"]}),
        ("DNS", "OFF", {}),
        ("KUBERNETES", "True", {"kubernetes": True}),
        ("ALLOW_SCRIPTS", "YES", {"allow_scripts": True}),
        ("ALLOW_SCRIPTS", "0", {}),
        ("BOOTSTRAP_WAIT", "1m", {"bootstrap_wait": 60}),
        ("BOOTSTRAP_WAIT", "2.5", {"bootstrap_wait": 2.5}),
        ("PROFILE", "WAN", {"profile": "wan"}),
        ("REGISTRY", "preserve-for = 1m", {"registry": {"preserve_for": 60}}),
        ("DNS_ANSWERS", "consul=no, ttl=1", {"dns_answers": {"consul": False, "ttl": 1}}),
        ("DNS_ANSWERS", "ttls.a-b=3", {"dns_answers": {"ttls": {"a-b": 3}}}),
        # Those of clients, and those that Kubernetes adds for services.
        ("HTTP", "peer:8761", {}),
        ("KEY", "client.key", {}),
        ("PORT", "tcp://10.0.0.1:7940", {}),
        ("SERVICE_HOST", "10.0.0.1", {}),
        ("HTTP_PORT", "tcp://10.0.0.1:8761", {}),
    ],
)  # fmt: skip
def test_what_a_variable_means(export: Export, variable: str, text: str, settings: dict) -> None:
    export(**{variable: text})
    assert PeerConfig.from_env(name="a") == PeerConfig(name="a", **settings)


def test_no_variable_of_a_setting_has_another_meaning() -> None:
    names = {variable_for(each.name).removeprefix("GOSSAMER_") for each in fields(PeerConfig)}
    assert not names & {"HTTP", "KEY", "CERT", "CACERT", "TOKEN", "NAMESPACE", "SERVICE", "DEBUG"}
    assert not [name for name in names if {"PORT", "HOST"} & set(name.split("_"))]


def test_each_option_of_run_has_a_variable() -> None:
    options = {each.name for each in run.params} - {"config", "as_json"}
    assert options <= {each.name for each in fields(PeerConfig)}


def test_the_constructor_reads_no_variable(export: Export) -> None:
    export(CLUSTER="shop")
    assert PeerConfig().cluster == "default"


@pytest.mark.parametrize(
    ("variable", "text"),
    [
        ("NAME", "two words"),
        ("BIND", "7940"),
        ("JOIN", "a:7940,b:x"),
        ("HTTP_BIND", "8761"),
        ("HTTP_CERT", "/alone.pem"),
        ("KUBERNETES", "maybe"),
        ("BOOTSTRAP_WAIT", "soon"),
        ("BOOTSTRAP_WAIT", "nan"),
        ("DNS_DOMAIN", "a..b"),
        ("PROFILE", "fast"),
        ("PROTOCOL", "probe_interval"),
        ("PROTOCOL", "probe_interval=-1"),
        ("REGISTRY", "instancs=1"),
        ("REGISTRY", "instances=1,instances=2"),
        ("CONFIG", "/nowhere.toml"),
    ],
)
def test_an_error_names_the_variable(export: Export, variable: str, text: str) -> None:
    export(**{variable: text})
    with pytest.raises(ConfigError, match=f"GOSSAMER_{variable}"):
        PeerConfig.from_env()


def test_the_command_line_wins_then_variables_then_the_file(export: Export, tmp_path: Path) -> None:
    file = tmp_path / "peer.toml"
    file.write_text(
        'name = "file"\ncluster = "file"\nzone = "file"\nallow-scripts = true\njoin = ["file"]\n'
        "[registry]\ninstances = 1\noverrides = 1"
    )
    export(CONFIG=file, NAME="variable", CLUSTER="variable", ALLOW_SCRIPTS="false")
    export(JOIN="variable", KUBERNETES="wrong", REGISTRY="instances=2")

    config, _ = read_settings(None, {"name": "flag", "kubernetes": True, "join": ()})

    assert (config.name, config.cluster, config.zone) == ("flag", "variable", "file")
    assert (config.join, config.allow_scripts) == (("variable",), False)
    assert config.registry == {"instances": 2, "overrides": 1}


def test_variables_replace_the_defaults_of_commands(export: Export) -> None:
    assert read_settings(None, {}, lasting=False)[1].level == "warning"
    export(NAME="a", HTTP_BIND="off", LOG_LEVEL="DEBUG")
    config, _ = read_settings(None, {})
    assert (config.name, config.http) == ("a", None)
    assert read_settings(None, {}, lasting=False)[1].level == "debug"


@pytest.mark.parametrize(
    ("field", "sentence", "said"),
    [
        ("bind", compose("change ", the_setting("bind")), "change GOSSAMER_BIND"),
        ("http", compose("change ", the_setting("http")), "change --http"),
        ("key_file", "key file /k does not exist", "GOSSAMER_KEY_FILE: key file /k does not exist"),
    ],
)
def test_an_error_of_the_start_names_what_the_user_wrote(
    export: Export, field: str, sentence: str, said: str
) -> None:
    export(BIND="a:1", HTTP_BIND="a:2", KEY_FILE="/k")
    read_settings(None, {"http": ("a:3",)})
    assert user_error(ConfigError(field, sentence)).message == said


def test_seeds_may_have_commas_everywhere() -> None:
    assert PeerConfig(join=["a:1, b:2", "file:/c,d"]).join == ("a:1", "b:2", "file:/c,d")
