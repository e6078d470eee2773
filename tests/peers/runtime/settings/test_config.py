"""Settings: valid and invalid values, alone and together, and the names in the errors."""

import pickle
from dataclasses import fields
from pathlib import Path
from typing import Any
from unicodedata import normalize

import pytest

from gossamer.peers import ConfigError, PeerConfig, RegistryConfig, read_toml
from gossamer.peers.runtime.settings import ADDRESS_LIMIT, SEED_LIMIT


def refused(**settings: Any) -> ConfigError:
    with pytest.raises(ConfigError) as caught:
        PeerConfig(**{"name": "a", **settings})
    assert len(str(caught.value).splitlines()) == 1
    return caught.value


def test_defaults_need_nothing() -> None:
    """A peer starts without any setting, on all interfaces and without HTTP."""
    config = PeerConfig()

    assert config.name
    assert (config.bind, config.join, config.http) == ("0.0.0.0:7940", (), None)
    assert config.gossip().cluster == "default"


def test_every_field_has_its_sentence() -> None:
    """The dataclass is the reference of the settings."""
    source = (Path(__file__).parents[4] / "peers/runtime/settings/_config.py").read_text()
    for field in fields(PeerConfig):
        _, _, after = source.partition(f"\n    {field.name}: ")
        assert after.splitlines()[1].lstrip().startswith('"""'), field.name


@pytest.mark.parametrize("name", ["a", "n" * 128, "ärger", "orders-1.example"])
def test_names_that_are_taken(name: str) -> None:
    """A name has up to 128 printable characters of any script."""
    assert PeerConfig(name=name).name == name


@pytest.mark.parametrize("name", ["", "n" * 129, "a b", "a\nb", "a\x1b[31m", "\ud800", 7, None])
@pytest.mark.parametrize("field", ["name", "cluster"])
def test_names_that_are_refused(field: str, name: object) -> None:
    """A name must be text, not empty or too long, and without spaces or control characters."""
    assert refused(**{field: name}).field == field


@pytest.mark.parametrize("field", ["name", "cluster", "zone"])
def test_a_character_that_nobody_sees_is_named(field: str) -> None:
    """A copied name may have one, and the peer would then wait for a mesh that does not exist."""
    assert f"{field} must not contain the invisible character U+200B" in str(
        refused(**{field: "a\u200b"})
    )


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("bind", "7940"),
        ("bind", "::"),
        ("bind", "0.0.0.0:"),
        ("bind", "0.0.0.0:x"),
        ("bind", "0.0.0.0:65536"),
        ("bind", "0.0.0.0:-1"),
        ("bind", "::1:7940"),
        ("bind", "[::1:7940"),
        ("bind", "[host]:7940"),
        ("bind", ":7940"),
        ("bind", None),
        ("http", "8761"),
        ("advertise", "0.0.0.0"),
        ("advertise", "0.0.0.0:7940"),
        ("advertise", "[::]:7940"),
        ("join", ["0.0.0.0"]),
        ("join", ["10.0.0.1:0"]),
        ("join", ["0.0.0.0:7940"]),
        ("join", ["[fe80::1]:7940"]),
        ("join", "10.0.0.1 7940"),
        ("join", [7940]),
        ("join", 7940),
        ("join", [f"10.0.0.1:{port}" for port in range(1, SEED_LIMIT + 2)]),
        ("zone", ""),
        ("zone", "z" * 65),
        ("profile", "metro"),
        ("profile", None),
        ("data_dir", ""),
        ("data_dir", "a\0b"),
        ("data_dir", 7),
        ("protocol", "fast"),
        ("protocol", {"probe_intervall": 1.0}),
        ("registry", 7),
        ("registry", ["instances"]),
        ("dns", "127.0.0.1"),
        ("dns_domain", ""),
        ("dns_domain", "gossamer."[:-1] + ".."),
        ("dns_domain", "a" * 64),
        ("dns_domain", ".".join(["a" * 60, "b" * 60])),
        ("dns_domain", 7),
        ("dns_recursor", "dns.example:53"),
        ("dns_recursor", "10.0.0.2:0"),
        ("dns_recursor", [f"10.0.0.{number}" for number in range(1, 10)]),
        ("dns_answers", "fast"),
        ("dns_answers", {"allowence": 1}),
        ("http", ["127.0.0.1:1", "8761"]),
        ("http", ["off", "127.0.0.1:1"]),
        ("http", [7]),
        ("http", 7),
        ("http", [f"127.0.0.1:{port}" for port in range(1, ADDRESS_LIMIT + 2)]),
        ("serve", "127.0.0.1:1"),
        ("key_file", ""),
        ("key_file", 7),
        ("key_file", "a\0b"),
        ("allow_scripts", "no"),
        ("allow_scripts", ["no"]),
        ("kubernetes", "yes"),
    ],
)
def test_values_that_are_refused_by_name(field: str, value: object) -> None:
    """The error names the field, and comes before anything is started."""
    error = refused(**{field: value})
    assert error.field in (field, "probe_intervall", "allowence")


def test_values_at_the_limits_are_taken() -> None:
    """Ports 0 and 65535, the longest zone, and the largest numbers of seeds and addresses."""
    http = [f"127.0.0.1:{port}" for port in range(1, ADDRESS_LIMIT + 1)]
    assert PeerConfig(name="a", http=http).fronts == {"http": tuple(http)}
    seeds = [f"10.0.0.1:{port}" for port in range(1, SEED_LIMIT + 1)]
    config = PeerConfig(
        name="a", bind="[::]:65535", advertise="host:0", zone="z" * 64, join=seeds, http="[::1]:0"
    )

    assert len(config.seeds) == SEED_LIMIT


def test_a_seed_that_is_given_twice_counts_once() -> None:
    """Lists that are joined from several sources may repeat a seed."""
    assert PeerConfig(name="a", join=["b:1", "c:1", "b:1"]).join == ("b:1", "c:1")


@pytest.mark.parametrize(
    ("settings", "names"),
    [
        ({"http": "127.0.0.1:7940", "bind": "0.0.0.0:7940"}, ["http", "bind"]),
        ({"http": "127.0.0.1:7940", "bind": "[::]:7940"}, ["http", "bind"]),
        ({"http": ["[::]:1", "[::1]:1"]}, ["http [::1]:1 and http [::]:1"]),
        ({"http": "a:1", "bind": "A:1"}, ["http", "bind"]),
        ({"http": ["a:1", "b:2"], "bind": "b:2"}, ["http b:2", "bind b:2"]),
        ({"http": ["a:1", "a:1"]}, ["http a:1 and http a:1"]),
        ({"http": ["0.0.0.0:1", "a:1"]}, ["http a:1 and http 0.0.0.0:1"]),
        ({"http": "[::1]:1", "serve": {"x": "[0:0::1]:1"}}, ["http", "x"]),
        ({"serve": {"x": "a:1", "y": ["b:1", "0.0.0.0:1"]}}, ["x a:1", "y 0.0.0.0:1"]),
    ],
)
def test_two_binds_of_one_port_are_refused_with_both_names(
    settings: dict[str, Any], names: list[str]
) -> None:
    """Gossip and fronts are compared in pairs. A wildcard includes every address."""
    error = refused(**settings)
    for name in names:
        assert name in str(error)


def test_binds_that_do_not_meet_are_taken() -> None:
    """Port 0 gives a different port each time, and two hosts each have their own ports."""
    PeerConfig(name="a", http=["127.0.0.1:0", "127.0.0.1:0"], bind="127.0.0.1:0")
    PeerConfig(name="a", http="127.0.0.1:7940", bind="10.0.0.1:7940")


@pytest.mark.parametrize("bind", ["0.0.0.0:7940", "127.0.0.1:7940"])
def test_a_front_may_have_one_port_for_each_family(bind: str) -> None:
    """A front at `::` accepts IPv6 only, so it can have the same port on both IP families."""
    PeerConfig(name="a", http=["0.0.0.0:1", "[::]:1"], bind=bind)
    PeerConfig(name="a", http="[::]:7940", bind=bind)


def test_bytes_are_no_address() -> None:
    """The error names the field of a value with a wrong type."""
    assert refused(http=b"127.0.0.1:1").field == "http"


@pytest.mark.parametrize(
    ("given", "other"),
    [("http_cert", "http_key"), ("http_key", "http_cert"), ("http_client_ca", "http_cert")],
)
def test_files_of_tls_need_one_another(given: str, other: str) -> None:
    """If you set only one file of TLS, the error names the missing one.

    HTTP is never served in plain text by mistake.
    """
    error = refused(**{given: "file.pem"})
    assert (error.field, f"needs the setting {other} too" in str(error)) == (given, True)


@pytest.mark.parametrize("off", ["off", ["off"], [], None])
def test_off_turns_http_off(off: Any) -> None:
    """`off` from the command line also works in a file and in code."""
    config = PeerConfig(name="a", http=off, serve={"http": off})
    assert config.http is None
    assert config.fronts == {}


def test_fronts_are_named_with_their_addresses() -> None:
    """`http` is short for `serve` with the key `http`. You can give either, but not both."""
    config = PeerConfig(name="a", http="127.0.0.1:1", serve={"other": ["a:1", "b:1"]})
    assert config.fronts == {"http": ("127.0.0.1:1",), "other": ("a:1", "b:1")}
    assert config.merge(http="127.0.0.1:2").fronts["http"] == ("127.0.0.1:2",)
    served = PeerConfig(name="a", serve={"http": "a:1"})
    assert served.fronts == {"http": ("a:1",)}
    assert served.merge(http="b:1").fronts == {"http": ("b:1",)}
    assert "given twice" in str(refused(http="a:1", serve={"http": "b:1"}))
    assert refused(serve={"other": "nowhere"}).field == "other"


def test_protocol_settings_replace_those_of_the_profile() -> None:
    """You can change single settings of any profile."""
    config = PeerConfig(name="a", profile="wan", protocol={"probe_timeout": 2.0})

    assert (config.gossip().probe_timeout, config.gossip().probe_interval) == (2.0, 5.0)


def test_protocol_settings_that_cannot_work_together_are_refused_with_both_names() -> None:
    """The core's own check runs with the settings, not at the start of the peer."""
    error = refused(protocol={"probe_timeout": 2.0, "probe_interval": 1.0})
    assert "probe_timeout" in str(error)
    assert "probe_interval" in str(error)
    assert refused(protocol={"probe_interval": "often"}).field == "probe_interval"
    assert refused(protocol={"probe_interval": True}).field == "probe_interval"


def test_settings_of_the_registry_replace_its_defaults() -> None:
    """You can set the limit of instances, and the other settings keep their defaults."""
    config = PeerConfig(name="a", registry={"instances": 20_000, "preserve_for": 60})
    assert config.registry_config() == RegistryConfig(instances=20_000, preserve_for=60)
    assert PeerConfig(name="a").registry_config() == RegistryConfig()


@pytest.mark.parametrize(
    ("key", "value", "said"),
    [
        ("instances", 0, "at least 1"),
        ("instances", "many", "an integer"),
        ("instances", 1.5, "an integer"),
        ("instances", True, "an integer"),
        ("instances", 20_001, "at most 20000"),
        ("overrides", 20_001, "at most 20000"),
        ("preserve_for", -1, "0 or more"),
        ("preserve_for", "long", "number"),
        ("preserve_for", float("inf"), "number"),
        ("preserve_window", float("nan"), "number"),
        ("preserve_share", 0, "above 0"),
        ("instance", 1, "did you mean instances"),
    ],
)
def test_bad_settings_of_the_registry_are_refused_by_name(
    key: str, value: Any, said: str, tmp_path: Path
) -> None:
    """A limit above what the mesh allows for one peer is refused, too.

    For a file, the error has its path.
    """
    error = refused(registry={key: value})
    assert error.field == key
    assert said in str(error)
    if type(value) in (int, str):
        path = write(tmp_path, f"[registry]\n{key} = {value!r}\n")
        with pytest.raises(ConfigError, match=r"gossamer\.toml: ") as caught:
            PeerConfig.from_toml(path, name="a")
        assert said in str(caught.value)


def test_several_mistakes_are_told_together() -> None:
    """The error names each field once."""
    error = refused(name="a b", bind="nowhere:x", profile="lann")
    assert error.field == "name"
    said = str(error).split("; also, ")
    assert [each.split()[0] for each in said] == ["name", "bind", "profile"]


def test_times_may_have_a_unit_and_addresses_no_port(tmp_path: Path) -> None:
    """Times with units and addresses without ports work in every table of a file, and in Python."""
    path = write(
        tmp_path,
        'name = "a"\nbind = "127.0.0.1"\nbootstrap-wait = "1m"\njoin = ["10.0.0.7"]\n'
        '[protocol]\nprobe_timeout = "300ms"\n[registry]\npreserve_for = "1h"\n',
    )
    config = PeerConfig.from_toml(path)
    assert (config.bind, config.bootstrap_wait) == ("127.0.0.1:7940", 60)
    assert [(seed.target, seed.port) for seed in config.seeds] == [("10.0.0.7", 7940)]
    assert config.gossip().probe_timeout == 0.3
    assert config.registry_config().preserve_for == 3600
    assert PeerConfig(name="a", bind="[::1]", bootstrap_wait="2m").bootstrap_wait == 120  # type: ignore[arg-type]
    assert "5x" in str(refused(bootstrap_wait="5x"))


def test_merge_replaces_what_is_given_and_checks_again() -> None:
    """None means that a value was not given, as for flags of the command line."""
    config = PeerConfig(name="a", zone="z")

    merged = config.merge(name="b", zone=None, http="127.0.0.1:1")

    assert (merged.name, merged.zone, merged.http) == ("b", "z", "127.0.0.1:1")
    assert config.name == "a"
    with pytest.raises(ConfigError, match="bind"):
        config.merge(bind=":x")
    with pytest.raises(ConfigError, match="did you mean zone"):
        config.merge(zones="x")


def test_settings_can_be_copied_to_another_process() -> None:
    """Programs that fork workers pass their settings on."""
    config = PeerConfig(name="a", protocol={"drain": 0.2})

    assert pickle.loads(pickle.dumps(config)) == config


def write(folder: Path, text: str) -> Path:
    path = folder / "gossamer.toml"
    path.write_text(text)
    return path


def test_a_file_has_the_names_of_the_flags_with_dashes_or_underscores(tmp_path: Path) -> None:
    """You can write the flags of the command line into a file."""
    path = write(
        tmp_path,
        'name = "a"\ndata-dir = "d"\nlog_level = "DEBUG"\njoin = ["b:1"]\nhttp = "off"\n'
        "[protocol]\nprobe-interval = 2\n[registry]\npreserve-for = 60\n",
    )

    config = PeerConfig.from_toml(path)

    assert (config.name, config.data_dir) == ("a", str(Path("d").absolute()))
    assert config.join == ("b:1",)
    assert config.http is None
    assert config.gossip().probe_interval == 2
    assert config.registry_config().preserve_for == 60
    # This setting belongs to the command line, which reads the same file.
    assert read_toml(path)["log_level"] == "DEBUG"


@pytest.mark.parametrize(
    ("text", "fronts"),
    [
        ('http = "a:1"', {"http": ("a:1",)}),
        ('http = ["a:1", "b:1"]', {"http": ("a:1", "b:1")}),
        ('http = ["off"]\n[serve]\nother = "a:1"', {"other": ("a:1",)}),
        ('[serve]\nhttp = ["a:1", "b:1"]', {"http": ("a:1", "b:1")}),
    ],
)
def test_a_file_names_one_address_or_several(
    tmp_path: Path, text: str, fronts: dict[str, object]
) -> None:
    """An address can be text or a list, for HTTP and for any other front."""
    assert PeerConfig.from_toml(write(tmp_path, text), name="a").fronts == fronts


def test_what_is_given_beside_a_file_wins(tmp_path: Path) -> None:
    """A flag replaces the value in the file, even an invalid one."""
    path = write(tmp_path, 'name = "a"\nbind = "nonsense"\nzone = "z"\n')

    config = PeerConfig.from_toml(path, bind="127.0.0.1:0", zone=None)

    assert (config.bind, config.zone) == ("127.0.0.1:0", "z")
    path = write(tmp_path, '[serve]\nhttp = "a:1"\nother = "b:1"\n')
    config = PeerConfig.from_toml(path, name="a", http=("c:1",))
    assert config.fronts == {"http": ("c:1",), "other": ("b:1",)}


@pytest.mark.parametrize(
    ("text", "names"),
    [
        ('nmae = "a"', ["nmae", "did you mean name"]),
        ('"data-dirs" = "d"', ["data-dirs", "data_dir"]),
        ("nonsense = 1", ["nonsense", "expected one of name"]),
        ("name = 7", ["name", "quoted string"]),
        ('join = "b:1"', ["join", "list"]),
        ("join = [1]", ["join", "list"]),
        ("protocol = 1", ["protocol", "table"]),
        ("registry = 1", ["registry", "table"]),
        ("http = 8761", ["http", "quoted string"]),
        ("http = [8761]", ["http", "list"]),
        ("serve = 1", ["serve", "table"]),
        ('[serve]\nother = "x"', ["other", "HOST:PORT"]),
        ("[serve]\nhttp = 8761", ["serve", "table of addresses"]),
        ("[protocol]\nprobe_intervall = 1", ["probe_intervall", "probe_interval"]),
        ('bind = "a:x"', ["bind", "port number"]),
        ('data-dir = "a"\ndata_dir = "b"', ["data_dir", "twice"]),
        ("name = ", ["TOML"]),
        (
            f"\nbootstrap-wait = 0.5\n[protocol]\ntree_arity = {'1_' * 5000}1",
            ["tree_arity", "line 4"],
        ),
        ("name = 'a'\njoin = ['a..b:7940']", ["join", "a..b"]),
        ("\N{GREEK SMALL LETTER ALPHA}", ["TOML"]),
    ],
)
def test_a_bad_file_is_refused_with_key_and_path(
    tmp_path: Path, text: str, names: list[str]
) -> None:
    """The error names the file, the key, and a similar valid name."""
    path = write(tmp_path, text)

    with pytest.raises(ConfigError) as caught:
        PeerConfig.from_toml(path, name="b" if "name" not in text else None)

    for expected in [*names, str(path)]:
        assert expected in str(caught.value)


def test_a_file_that_cannot_be_read_is_refused(tmp_path: Path) -> None:
    """The cases are a missing file, a folder, and bytes that are not UTF-8."""
    (tmp_path / "latin").write_bytes(b'name = "\xff"')
    for path in (tmp_path / "missing", tmp_path, tmp_path / "latin"):
        with pytest.raises(ConfigError) as caught:
            read_toml(path)
        assert caught.value.field == "config"
        assert str(path) in str(caught.value)


def test_a_wrong_keyword_is_told_the_right_one() -> None:
    """The error is also a `TypeError`, as Python raises it for wrong keywords."""
    settings = {"zoen": "z"}
    with pytest.raises(ConfigError, match="unknown key 'zoen': did you mean zone") as caught:
        PeerConfig(**settings)  # type: ignore[arg-type]
    assert isinstance(caught.value, TypeError)
    with pytest.raises(ConfigError, match="expected one of name, bind"):
        PeerConfig(qqq=1)  # type: ignore[call-arg]


def test_peers_beside_others_leave_the_usual_port_unless_one_was_given() -> None:
    """Workers of a server share settings, but cannot share a port for gossip."""
    assert PeerConfig(name="a").beside_others().listens_at == ("::", 7941)
    given = PeerConfig(name="a", bind="0.0.0.0:7940")
    assert given.beside_others() is given


def test_a_path_means_the_same_after_a_change_of_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Daemons change to `/` after they have read their settings."""
    monkeypatch.chdir(tmp_path)
    config = PeerConfig(name="a", data_dir="state", key_file=Path("mesh.key"), join=["file:seeds"])
    monkeypatch.chdir("/")
    assert config.data_dir == f"{tmp_path}/state"
    assert config.key_file == tmp_path / "mesh.key"
    assert config.merge(zone="z").join == (f"file:{tmp_path}/seeds",)


def test_a_path_in_a_removed_directory_is_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A relative path would lead nowhere."""
    gone = tmp_path / "gone"
    gone.mkdir()
    monkeypatch.chdir(gone)
    gone.rmdir()
    with pytest.raises(ConfigError, match="state is in the working directory, which was"):
        PeerConfig(name="a", data_dir="state")
    assert PeerConfig(name="a", data_dir="/state").data_dir == "/state"


def test_home_is_understood_in_every_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Settings are not read by a shell, which would replace `~`.

    Other uses of `~` stay as they are.
    """
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / "peer.toml").write_text(
        'data-dir = "~/data"\nservices-dir = "~"\njoin = ["file:~/seeds"]\n'
    )
    config = PeerConfig.from_toml(tmp_path / "peer.toml", key_file=Path("~/mesh.key"))
    assert (config.data_dir, config.services_dir) == (f"{tmp_path}/data", str(tmp_path))
    assert (config.key_file, config.join) == (tmp_path / "mesh.key", (f"file:{tmp_path}/seeds",))
    assert PeerConfig(data_dir="/srv/~/a").data_dir == "/srv/~/a"


def test_times_of_dns_may_have_units(tmp_path: Path) -> None:
    """Times of DNS have the same units as all others, but must be whole seconds."""
    (tmp_path / "peer.toml").write_text('[dns-answers]\nttl = "1m"\nttls = {orders = "90s"}\n')
    answers = PeerConfig.from_toml(tmp_path / "peer.toml").dns_config()
    assert (answers.ttl, answers.ttls) == (60, {"orders": 90})
    with pytest.raises(ConfigError, match="ttl must be an integer"):
        PeerConfig(dns_answers={"ttl": "500ms"})
    typed = PeerConfig(dns_answers={"ttls": {normalize("NFD", "bücher"): "5s"}})
    assert typed.dns_config().ttls == {normalize("NFC", "bücher"): 5}


def test_a_mistake_in_settings_is_named_with_its_line(tmp_path: Path) -> None:
    """The line is given even if only a combination of settings is wrong, or a key has dashes."""
    path = tmp_path / "peer.toml"
    for text, line in (
        ("# comment\nzone = 5\n", 2),
        ("zone = 'a'\n\nhtp = 'off'\n", 3),
        ("zone = 'a'\nhttp = '127.0.0.1'\n", 2),
        ("\n[registry]\n\nkv-bytes = -1\n", 4),
        ("\nhttp-cert = '/a'\n", 2),
        ("[dns-answers]\nttl = 5\nttls = {orders = '90ms'}\n", 3),
    ):
        path.write_text(text)
        with pytest.raises(ConfigError, match=rf"{path}.* \(at line {line}\)$"):
            PeerConfig.from_toml(path)
