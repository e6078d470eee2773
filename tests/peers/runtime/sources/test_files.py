"""Services that are defined in files."""

import errno
import logging
import os
import time
from pathlib import Path
from unicodedata import normalize

import pytest
import trio
from trio.testing import MockClock
from virtual.whole_peers import ids, open_town, until

from gossamer.peers import ConfigError, Instance, Peer, PeerConfig, open_peer
from gossamer.peers.model import Registration
from gossamer.peers.runtime.sources.files import read_services

ORDERS = '[[service]]\nname = "orders"\nport = 8080\nid = "one"\n'

SEVERAL_LINES = '''[[service]]
name = "a"
port = 1
[service.metadata]
note = """
port = 5
"""
[[service]]
name = "b"
tags = [
    "x"
]
port = "5"
'''


async def test_services_follow_their_files(autojump_clock: MockClock, tmp_path: Path) -> None:
    """Services in files are registered when the peer starts.

    Changed, new and removed files follow.
    """
    (tmp_path / "a.toml").write_text(ORDERS + 'tags = ["v1"]\nports = {grpc = 9090}\n')
    async with open_town() as town:
        peer = await town.start(1, services_dir=tmp_path)
        [found] = peer.lookup("orders")
        assert (found.id, found.address, found.port) == ("one", "10.0.0.1", 8080)
        assert (found.tags, dict(found.ports), found.source) == (("v1",), {"grpc": 9090}, "file")
        stamp = found.stamp
        await trio.sleep(30)
        assert peer.lookup("orders")[0].stamp == stamp  # nothing has changed
        (tmp_path / "a.toml").write_text(ORDERS + 'tags = ["v2"]\n')
        (tmp_path / "b.toml").write_text('[[service]]\nname = "payments"\nport = 1\n')
        await until(lambda: ids(peer, "payments") == ["payments-10.0.0.1-1"], 5)
        assert peer.lookup("orders")[0].tags == ("v2",)
        (tmp_path / "a.toml").unlink()
        await until(lambda: not peer.knows("orders"), 5)
        assert peer.knows("payments")


async def test_a_damaged_file_changes_nothing_and_is_named(
    autojump_clock: MockClock, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """The log names the line of the mistake. The next valid version is used."""
    path = tmp_path / "a.toml"
    path.write_text(ORDERS)
    async with open_town() as town:
        peer = await town.start(1, services_dir=tmp_path)
        with caplog.at_level(logging.INFO, "gossamer"):
            path.write_text(ORDERS.replace("8080", "0"))
            await until(lambda: "a.toml, line 3: port must be" in caplog.text, 5)
            assert peer.lookup("orders")[0].port == 8080
            assert peer.statistics()["source_file_failing"] == 1
            path.write_text(ORDERS.replace("8080", "81"))
            await until(lambda: peer.lookup("orders")[0].port == 81, 5)
            assert peer.statistics()["source_file_failing"] == 0


async def test_a_damaged_file_keeps_no_service_of_others(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """The damaged file may only define services that the peer registered before its restart."""
    directory, data = tmp_path / "services", tmp_path / "data"
    directory.mkdir()
    for name in ("orders", "stock"):
        (directory / f"{name}.toml").write_text(f'[[service]]\nname = "{name}"\nport = 1\n')
    async with open_town() as town:
        await town.start(1, services_dir=directory, data_dir=data)
    (directory / "stock.toml").write_text("[[service]\n")
    async with open_town() as town:
        peer = await town.start(1, services_dir=directory, data_dir=data)
        await until(lambda: peer.lookup("orders") and peer.lookup("stock"), 5)
        (directory / "orders.toml").unlink()
        await until(lambda: not peer.lookup("orders"), 5)
        assert peer.lookup("stock")


@pytest.mark.long
async def test_what_a_source_leaves_out_is_counted_and_named(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """`info` and probes report them, since operators may not read the log of a running peer."""
    async with open_town() as town:
        peer = await town.start(1, services_dir=tmp_path)
        (tmp_path / "a.toml").write_text(ORDERS)
        (tmp_path / "b.toml").write_text(ORDERS)  # the same instance
        (tmp_path / "c.toml").write_text("[[service]\n")
        await until(lambda: peer.statistics()["source_file_unread"] == 2, 5)
        (found,) = peer.condition().failing
        assert (found.name, found.running, found.failures) == ("file", True, 2)
        assert "c.toml" in found.reason
        assert "b.toml defines one of orders" in found.reason
        assert peer.statistics()["components_failing"] == 1
        (tmp_path / "b.toml").unlink()
        (tmp_path / "c.toml").unlink()
        await until(lambda: not peer.condition().failing, 5)


@pytest.mark.long
async def test_an_instance_that_cannot_be_registered_is_named(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """The report has the reason, as for a file that cannot be read."""
    (tmp_path / "a.toml").write_text(ORDERS)
    async with open_town() as town:
        peer = await town.start(1, services_dir=tmp_path, registry={"instances": 1})
        (tmp_path / "b.toml").write_text('[[service]]\nname = "payments"\nport = 1\n')
        await until(lambda: peer.info().failing, 5)
        assert peer.info().failing[0].reason.startswith("an instance of payments: this peer has")


async def test_a_file_that_is_there_and_cannot_be_read_ends_nothing(
    autojump_clock: MockClock,
    tmp_path: Path,
    caplog: pytest.LogCaptureFixture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Only a removed file ends its services.

    The log names the reason once, and the peer tries again.
    """
    (tmp_path / "a.toml").write_text(ORDERS)
    stat = Path.stat

    def refuse(path: Path, **given: bool) -> os.stat_result:
        if path.name == "a.toml":
            raise PermissionError(errno.EACCES, "Permission denied")
        return stat(path, **given)

    async with open_town() as town:
        peer = await town.start(1, services_dir=tmp_path)
        monkeypatch.setattr(Path, "stat", refuse)
        await trio.sleep(30)
        assert ids(peer, "orders") == ["one"]
        assert peer.statistics()["source_file_failing"] == 1
        assert caplog.text.count("a.toml cannot be read: Permission denied") == 1
        monkeypatch.undo()
        await until(lambda: peer.statistics()["source_file_failing"] == 0, 5)
        monkeypatch.setattr(Path, "stat", refuse)
        await trio.sleep(3)
        monkeypatch.undo()
        (tmp_path / "a.toml").unlink()
        await until(lambda: not peer.knows("orders"), 5)


async def test_what_is_no_file_any_more_ends_nothing(
    autojump_clock: MockClock, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Examples are a circular link and a directory."""
    path = tmp_path / "a.toml"
    path.write_text(ORDERS)
    async with open_town() as town:
        peer = await town.start(1, services_dir=tmp_path)
        path.unlink()
        path.symlink_to(path)
        await until(lambda: "a.toml cannot be read: Too many levels" in caplog.text, 5)
        path.unlink()
        path.mkdir()
        await until(lambda: "a.toml cannot be read: it is not a file" in caplog.text, 5)
        await trio.sleep(10)
        assert ids(peer, "orders") == ["one"]
        assert peer.statistics()["source_file_unread"] == 1
        path.rmdir()
        await until(lambda: not peer.knows("orders"), 5)


async def test_files_that_define_nothing_are_named_once(
    autojump_clock: MockClock, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Extensions may have any case. Files of editors and package managers are ignored."""
    (tmp_path / "Orders.TOML").write_text(ORDERS)
    (tmp_path / "cache.Json").write_text('{"service": {"name": "cache", "port": 1}}')
    (tmp_path / "agent.json").write_text('{"datacenter": "dc1"}')
    for name in ("web.hcl", ".hidden", "a.toml~", "b.toml.swp", "c.toml.dpkg-new", "#d.toml#"):
        (tmp_path / name).write_text("[[")
    async with open_town() as town:
        peer = await town.start(1, services_dir=tmp_path)
        await trio.sleep(30)
        assert peer.knows("orders")
        assert peer.knows("cache")
        (tmp_path / "sedX7Ua2B").write_text("")  # as `sed -i` does, for a moment
        await trio.sleep(0.5)
        (tmp_path / "sedX7Ua2B").unlink()
        (tmp_path / "notes").write_text("")
        await trio.sleep(5)
    assert caplog.text.count("so these are left out: web.hcl\n") == 1
    assert caplog.text.count("so these are left out: notes\n") == 1
    assert "sedX" not in caplog.text
    assert caplog.text.count("agent.json defines no service") == 1


async def test_half_of_a_file_is_not_read(autojump_clock: MockClock, tmp_path: Path) -> None:
    """The peer waits while a file is written, or while an editor replaces it."""
    path = tmp_path / "a.toml"
    path.write_text(ORDERS)
    async with open_town() as town:
        peer = await town.start(1, services_dir=tmp_path)
        stamp = peer.lookup("orders")[0].stamp
        for _ in range(8):
            await trio.sleep(0.7)
            text = path.read_text() if path.exists() else ""
            path.unlink(missing_ok=True)
            path.write_text(text + "# another line\n")  # valid TOML each time
        (tmp_path / ".a.toml.swp").write_text("[[")
        (tmp_path / "notes.txt").write_text("[[")
        path.unlink()
        await trio.sleep(0.7)
        path.write_text(ORDERS)
        await trio.sleep(5)
        assert peer.lookup("orders")[0].stamp == stamp
        assert peer.statistics()["source_file_failing"] == 0


async def test_nothing_stale_is_left_after_a_restart(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """The disk restores services from files.

    They end if the files do not define them any more, or if the peer does not read files.
    """
    services, data = tmp_path / "services", tmp_path / "data"
    services.mkdir()
    (services / "a.toml").write_text(ORDERS)
    (services / "b.toml").write_text(ORDERS.replace("one", "two"))
    async with open_town() as town:
        other = await town.start(2, join=())
        for directory, expected in ((services, ["one", "two"]), (services, ["two"]), (None, [])):
            peer = await town.start(
                1, join=("10.0.0.2:7940",), data_dir=data, services_dir=directory
            )
            assert ids(peer, "orders") == expected
            await until(lambda expected=expected: ids(other, "orders") == expected, 20)  # type: ignore[misc]
            await trio.sleep(2)
            peer.abort()
            await peer.left()
            (services / "a.toml").unlink(missing_ok=True)


async def test_what_somebody_else_ends_comes_back(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """The file still defines the instance. An override and the service's own reports stay."""
    (tmp_path / "a.toml").write_text(ORDERS)
    async with open_town() as town:
        peer = await town.start(1, services_dir=tmp_path)
        peer.deregister("orders", "one")
        assert not ids(peer, "orders")
        await until(lambda: ids(peer, "orders") == ["one"], 15)
        peer.report("orders", "one", "DOWN", output="no disk")
        (tmp_path / "a.toml").write_text(ORDERS + "weight = 3\n")
        await until(lambda: peer.find("orders", "one").weight == 3, 5)
        assert peer.find("orders", "one").status == "DOWN"


async def test_a_name_typed_in_another_form_is_the_same_service(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """A service keeps its reported status when its file comes from macOS, in another spelling."""
    path = tmp_path / "a.toml"
    text = ORDERS.replace("orders", "café").replace("one", "é")
    path.write_text(normalize("NFC", text))
    async with open_town() as town:
        peer = await town.start(1, services_dir=tmp_path)
        peer.report("café", "é", "DOWN", output="no disk")
        path.write_text(normalize("NFD", text) + "weight = 3\n")
        await until(lambda: peer.find("café", "é").weight == 3, 5)
        assert peer.find("café", "é").status == "DOWN"


async def test_a_start_names_what_is_wrong_with_its_settings(tmp_path: Path) -> None:
    """A peer does not start if the file with its settings is damaged."""
    path = tmp_path / "gossamer.toml"
    path.write_text('bind = "127.0.0.1:0"\n' + ORDERS + 'tag = ["v2"]\n')
    with pytest.raises(ConfigError, match=r"line 6: .* did you mean tags"):
        async with open_peer(PeerConfig.from_toml(path)):
            pass
    with pytest.raises(ConfigError, match=r"services_dir .* cannot be read: No such file"):
        async with open_peer(PeerConfig(bind="127.0.0.1:0", services_dir=tmp_path / "none")):
            pass


async def test_settings_may_have_services_too(autojump_clock: MockClock, tmp_path: Path) -> None:
    """Changes of services in the settings file apply at once; other settings need a restart."""
    path = tmp_path / "gossamer.toml"
    path.write_text('zone = "z1"\n')
    config = PeerConfig.from_toml(path, name="p1")
    async with open_town() as town:
        peer = await town.start(1, services_file=config.services_file)
        path.write_text('zone = "z1"\n' + ORDERS)
        await until(lambda: ids(peer, "orders") == ["one"], 5)


async def test_a_peer_runs_the_checks_of_a_file(autojump_clock: MockClock, tmp_path: Path) -> None:
    """The checks decide the status, also when other fields of the file change."""
    text = ORDERS + 'checks = [{name = "word", ttl = "1h"}]\n'
    (tmp_path / "a.toml").write_text(text)
    async with open_town() as town:
        peer = await town.start(1, services_dir=tmp_path)
        assert peer.find("orders", "one").status == "STARTING"
        peer.report_check("orders", "one", "word", "passing")
        await until(lambda: ids(peer, "orders") == ["one"], 5)
        (tmp_path / "a.toml").write_text(text + "weight = 3\n")
        await until(lambda: peer.find("orders", "one").weight == 3, 5)
        assert ids(peer, "orders") == ["one"]


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("[[service]]\nname='a'\nport=1\nchecks=[{htp='/'}]\n", "line 4: in check 1"),
        ("[[service]]\nname = 'a'\nport = \n", "not TOML: Invalid value \\(at line 3"),
        ("[[service]]\nname = 'a'\n", "line 1: port is missing"),
        ("\n[service]\nname = 'a'\n", "line 2: write \\[\\[service\\]\\], with two brackets"),
        ("x = 1\n", "line 1: unknown key 'x'"),
        (
            f"[[service]]\nname = 'a'\nport = 1\nweight = -{'3' * 4500}\n",
            "weight has a number of thousands of digits \\(at line 4",
        ),
        (ORDERS + "checks = [{http = 'https://10.0.0.1/größe'}]\n", "write /gr%C3%B6%C3%9Fe"),
        ("[[service]]\nname = 'a/b'\nport = 1\n", "line 2: name must not contain '/'"),
        ("[[service]]\nname = 'a'\nport = 1\nttl = 30\n", "line 4: ttl is for services that"),
        (
            SEVERAL_LINES,
            "line 13: port must be an integer",
        ),
        (
            "[[service]]\nname = 'a'\nport = 1\n[service.metadata]\nx = 1\n",
            "line 4: metadata",
        ),
        (ORDERS + ORDERS, "line 8: service 1 has the same: give"),
        (
            "".join(ORDERS.replace("one", normalize(form, "é")) for form in ("NFC", "NFD")),
            "line 8: service 1 has the same: give",
        ),
    ],
)
def test_a_mistake_is_named_with_line_and_field(tmp_path: Path, text: str, said: str) -> None:
    """The line is right, even if a text of several lines contains the same words."""
    (tmp_path / "a.toml").write_text(text)
    with pytest.raises(ConfigError, match=said):
        read_services(tmp_path / "a.toml")


def test_a_file_may_begin_with_a_byte_order_mark(tmp_path: Path) -> None:
    """Notepad and PowerShell write one."""
    (tmp_path / "a.toml").write_bytes(ORDERS.replace("one", "größe").encode("utf-8-sig"))
    [found] = read_services(tmp_path / "a.toml")
    assert found.id == "größe"


@pytest.mark.long
def test_a_mistake_behind_thousands_of_services_is_found_at_once(tmp_path: Path) -> None:
    """The time grows in proportion to the text, not to its square."""
    many = "".join(f"[[service]]\nname = 's{n}'\nport = 1\n" for n in range(3000))
    (tmp_path / "a.toml").write_text(many + "\n[[service]]\nname = 'last'\nport = 1\nzone = 7\n")
    begun = time.process_time()
    with pytest.raises(ConfigError, match="line 9005: zone must be a string"):
        read_services(tmp_path / "a.toml")
    assert time.process_time() - begun < 5  # with quadratic time it would take minutes


async def test_the_peer_checks_what_a_file_says(autojump_clock: MockClock, tmp_path: Path) -> None:
    """A service that cannot register cannot deregister either, so the peer checks it."""
    checked = ORDERS + '[[service.checks]]\nalias = "payments"\n'
    (tmp_path / "a.toml").write_text(checked)
    async with open_town() as town:
        peer = await town.start(1, services_dir=tmp_path)
        assert peer.find("orders", "one").status == "STARTING"
        peer.register("payments", port=1)
        await until(lambda: peer.lookup("orders"), 5)
        (tmp_path / "a.toml").write_text(checked + 'deregister_after = "1h"\n')
        await trio.sleep(5)
        assert peer.lookup("orders")
    (tmp_path / "a.toml").write_text(checked.replace('"payments"', "5"))
    with pytest.raises(ConfigError, match=r"a.toml, line 5: in check 1, .*must be SERVICE"):
        read_services(tmp_path / "a.toml")


async def test_a_fault_on_one_service_keeps_out_no_other(
    autojump_clock: MockClock,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    """The log names it, and the peer tries again."""
    register = Peer.register_or_replace

    def fail(peer: Peer, wanted: Registration) -> tuple[Instance, bool]:
        if wanted.service == "broken":
            raise ZeroDivisionError("planted")
        return register(peer, wanted)

    monkeypatch.setattr(Peer, "register_or_replace", fail)
    (tmp_path / "a.toml").write_text(ORDERS.replace("orders", "broken"))
    (tmp_path / "b.toml").write_text(ORDERS)
    async with open_town() as town:
        peer = await town.start(1, services_dir=tmp_path)
        assert ids(peer, "orders") == ["one"]
        assert "ZeroDivisionError: planted" in caplog.text
        monkeypatch.undo()
        await until(lambda: ids(peer, "broken"), 11)
