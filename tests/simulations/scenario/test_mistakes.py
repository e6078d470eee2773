"""Each possible mistake in a scenario gives a one-sentence error that names its place."""

import re
from pathlib import Path
from typing import Final

import pytest
from hypothesis import given, strategies as st
from samples.scenario_files import complete_example

from gossamer.simulations.scenario import ScenarioError, load_scenario

SERVICE: Final = "[[service]]\nname = 'shop'\n"
ZONES: Final = "[[zone]]\nname = 'a'\n[[zone]]\nname = 'b'\n"
EVENT: Final = "[[event]]\nat = 1\n"
PATH: Final = "[[network.path]]\nzones = ['a', 'b']\n"

# A file's text, and the beginning or a part of its error: line, key and problem.
FILES: Final = [
    ("peers = 0", "1: peers: must be from 1 to 1,000,000, not 0"),
    ("peers = 1_000_001", "1: peers: must be from 1 to 1,000,000, not 1000001"),
    ("\npeers = 2.5", "2: peers: must be an integer, not 2.5"),
    ("peers = true", "1: peers: must be an integer, not true"),
    ("peers = '64'", "1: peers: must be an integer, not '64'"),
    ("perrs = 64", "1: perrs: there is no such key; did you mean peers?"),
    ("zzzz = 1", "1: zzzz: there is no such key; there are name, summary, peers,"),
    ("duration = 0", "1: duration: must be more than 0 and at most 86,400, not 0"),
    ("duration = '5x'", "1: duration: must be a number of seconds or a time such as '5m', not"),
    ("duration = 86_401", "1: duration: must be more than 0 and at most 86,400, not 86401"),
    ("duration = nan", "1: duration: must be more than 0 and at most 86,400, not nan"),
    ("duration = -inf", "1: duration: must be more than 0 and at most 86,400, not -inf"),
    ("duration = 1979-05-27", "1: duration: must be a number of seconds or a time such as '5m'"),
    ("seed = -1", "1: seed: must be from 0 to"),
    ("seed = 0x" + "f" * 5000, "1: this is not TOML: seed has a number of thousands of digits"),
    ("profile = 'lann'", '1: profile: must be "lan", "wan" or "local", not \'lann\''),
    ("start = 7", '1: start: must be "settled" or "together", not 7'),
    ("name = 3", "1: name: must be a string in quotes, not 3"),
    ('summary = "a\\nb"', "1: summary: must be at most 500 characters of one line"),
    ("\ufeffpeers = 0", "1: peers: must be from"),
    ("peers = 64\r\nseed = -1\r\n", "2: seed: must be from"),
    ('summary = """\nof two\\\nlines"""\npeers = 0', "4: peers: must be from"),
    ('"a\\nb" = 1', "1: 'a\\nb': there is no such key"),
    ("'" + "k" * 999 + "' = 1", "…': there is no such key"),
    # The network.
    ("network = 3", "1: network: must be a table, not 3"),
    ("[network]\nloss = 1.5", "2: network.loss: must be from 0 to 1, not 1.5"),
    ("[network]\nlosss = 1", "2: network.losss: there is no such key; did you mean loss?"),
    ("network.loss = -0.1", "1: network.loss: must be from 0 to 1, not -0.1"),
    ("network = { loss = 2 }", "1: network.loss: must be from 0 to 1, not 2"),
    ("[network]\nbandwidth_mbit = 0", "2: network.bandwidth_mbit: must be more than 0"),
    ("[network]\nbandwidth_mbit = 'fast'", "2: network.bandwidth_mbit: must be a number"),
    ("[network]\nqueue_kib = 1", "2: network.queue_kib: must be from 2 to"),
    ("[network]\npath = 3", "2: network.path: must be written as [[network.path]], not as 3"),
    ("[network.latency]\nkind = 'normal'", '2: network.latency.kind: must be "constant",'),
    ("[network.latency]\nkind = 'constant'\nhigh_ms = 2", "3: network.latency.high_ms: a constant"),
    ("[network.latency]\nlow_ms = 5", "2: network.latency.low_ms: low_ms (5) must not be more"),
    ("[network.latency]\nkind = 'lognormal'\nlow_ms = 0", "3: network.latency.low_ms: the median"),
    (PATH, "2: network.path.zones: there is no [[zone]] named 'a'"),
    (ZONES + "[[network.path]]\nzones = ['a']", "6: network.path.zones: must be the names of two"),
    (ZONES + PATH, "5: network.path: has no latency"),
    (ZONES + 2 * (PATH + "latency = {}\n"), "9: network.path.zones: the path between a and b"),
    (ZONES + PATH + "latency = { low_ms = -1 }", "7: network.path.latency.low_ms: must be from"),
    # Zones.
    ("zone = 'a'", "1: zone: must be written as [[zone]], not as 'a'"),
    ("zone = ['a']", "1: zone: must be a table, not 'a'"),
    ("[[zone]]\nshare = 1", "1: zone: has no name"),
    ("[[zone]]\nname = ''", "2: zone.name: must not be empty"),
    ("[[zone]]\nname = 'all'", "2: zone.name: 'all' has a special meaning in groups"),
    ("[[zone]]\nname = 'p7'", "2: zone.name: 'p7' has a special meaning in groups"),
    ("[[zone]]\nname = '0%'", "2: zone.name: '0%' has a special meaning in groups"),
    ("[[zone]]\nname = '" + "ä" * 33 + "'", "2: zone.name: zone must have at most 64 bytes"),
    ("[[zone]]\nname = 'a'\nshare = 0", "3: zone.share: must be more than 0"),
    ("[[zone]]\nname = 'a'\n" * 2, "4: zone.name: there is a zone 'a' already"),
    ("peers = 1\n" + ZONES, "4: zone: zone 'b' gets none of 1 peers"),
    # Settings, workload and parameters.
    ("[settings]\nprobe_intervall = 1", "2: settings.probe_intervall: there is no such key; did"),
    ("[settings]\nprobe_timeout = 2", "2: settings.probe_timeout: probe_timeout (2.0) must be"),
    (
        "[settings]\npacket_limit = 9000",
        "2: settings.packet_limit: packet_limit must be from 1200 to 1400",
    ),
    ("[settings]\ngossip_nodes = 1.5", "2: settings.gossip_nodes: must be an integer"),
    ("[settings]\nprobe_interval = nan", "2: settings.probe_interval: must be from 0 to"),
    ("[settings]\nname = 'x'", "2: settings.name: there is no such key; none has a similar"),
    ("profile = 'wan'\n[settings]\nprobe_interval = 2", "3: settings.probe_interval: probe_"),
    ("[workload]\nservices = 0", "2: workload.services: must be from 1 to 100,000, not 0"),
    ("[workload]\nlookups = -0.1", "2: workload.lookups: must be from 0 to 1,000,000, not -0.1"),
    ("[parameters]\ncut = 1", "2: parameters.cut: nothing refers to it"),
    ("[parameters]\npeers = 1", "2: parameters.peers: every scenario has a parameter of this name"),
    ("[parameters]\nUp = 1", "2: parameters.Up: a parameter's name may contain only"),
    ("[parameters]\nx = [1]", "2: parameters.x: must be a number, a string, true or false"),
    ("[parameters]\nx = nan", "2: parameters.x: must be a number"),
    ("[parameters]\nx = '$y'", "2: parameters.x: must be a number"),
    ("peers = '$n'", "1: peers: '$n' is not in [parameters]; there are none here"),
    ("peers = '$nmu'\n[parameters]\nnum = 1", "1: peers: '$nmu' is not in [parameters]; did you"),
    ("peers = '$n'\n[parameters]\nn = 0", "1: peers ($n): must be from 1 to 1,000,000, not 0"),
    # Expectations.
    ("[[expect]]\nat_most = 1", "1: expect.measure: is missing"),
    ("[[expect]]\nmeasure = 'wrong'", "1: expect.at_most: is missing"),
    ("[[expect]]\nmeasure = 'wrnog'\nat_most = 1", "2: expect.measure: there is no measure"),
    ("[[expect]]\nmeasure = 'wrong'\nat_most = -1", "3: expect.at_most: must be from 0 to"),
    (
        "[[expect]]\nmeasure = 'wrong'\nevent = 'cut'\nat_most = 1",
        "3: expect.event: no event 'cut' happens here; there are start",
    ),
    (
        "[[expect]]\nmeasure = 'healing_max'\nevent = 'start'\nat_most = 1",
        "3: expect.event: healing_max is for the whole run: remove event",
    ),
    (
        SERVICE + "[[expect]]\nmeasure = 'false_deaths'\nservice = 'shop'\nat_most = 1",
        "5: expect.service: false_deaths is not about lookups: remove service",
    ),
    (
        ZONES + "[[expect]]\nmeasure = 'outage'\nzone = 'c'\nat_most = 1",
        "7: expect.zone: there is no [[zone]] named 'c'; there are a, b",
    ),
    (
        ZONES + "[[expect]]\nmeasure = 'wrong'\nzone = 'a'\nat_most = 1",
        "7: expect.zone: wrong is not about calls: remove zone",
    ),
    (
        SERVICE + "[[expect]]\nmeasure = 'wrong'\nservice = 'shop'\nat_most = 1",
        "5: expect.service: no [[caller]] looks up 'shop': add one",
    ),
    (
        SERVICE + "[[expect]]\nmeasure = 'wrong'\nservice = 'shpo'\nat_most = 1",
        "5: expect.service: there is no [[service]] named 'shpo'; did you mean shop?",
    ),
    # Services and their callers.
    ("[service]\nname = 'a'", "1: service: must be written as [[service]], not as a table"),
    ("[[service]]\ninstances = 1", "1: service.name: is missing: give the name"),
    ("[[service]]\nname = ''", "2: service.name: it must not be empty"),
    ("[[service]]\nname = 'a/b'", "2: service.name: it must not contain '/'"),
    ("[[service]]\nname = 7", "2: service.name: must be a string in quotes, not 7"),
    (f"[[service]]\nname = '{'x' * 61}'", "2: service.name: must be at most 60 characters"),
    ("[[service]]\nname = 'service-3'", "2: service.name: services of [workload] have such"),
    (SERVICE + SERVICE, "4: service.name: there is a service 'shop' already"),
    (SERVICE + "instances = 0", "3: service.instances: must be from 1 to 10,000, not 0"),
    (SERVICE + "instances = 10_001", "3: service.instances: must be from 1 to 10,000"),
    (SERVICE + "rack = 'a'", "3: service.rack: there is no such key; there are name, instances"),
    (SERVICE + "lease = '500ms'", "3: service.lease: must be from 1 to 604,800, not 0.5"),
    (SERVICE + "peers = []", "3: service.peers: an empty group has no peers"),
    (SERVICE + "peers = 'p64'", "3: service.peers: there is no peer p64: the last is p63"),
    (SERVICE + "peers = 'zone-a'", "3: service.peers: there is no zone or peer 'zone-a'; give"),
    (SERVICE + "instances = { a = 1 }", "3: service.instances.a: there is no zone or peer 'a'"),
    (ZONES + SERVICE + "instances = { a = 0 }", "7: service.instances: there is none in any zone"),
    (
        ZONES + SERVICE + "instances = { a = 1 }\npeers = 'b'",
        "8: service.peers: instances names the zones already: remove peers",
    ),
    ("".join(SERVICE.replace("shop", f"s{n}") for n in range(1001)),
     "1: service: at most 1,000 are allowed, not 1,001"),
    ("[[caller]]\nlookups = 1", "1: caller.service: is missing: name the [[service]]"),
    ("[[caller]]\nservice = 'shop'", "2: caller.service: there is no [[service]] named 'shop'"),
    (SERVICE + "[[caller]]\nservice = 'shpo'", "4: caller.service: there is no [[service]] named"),
    (
        SERVICE + "[[caller]]\nservice = 'shop'\nlookups = -1",
        "5: caller.lookups: must be from 0 to 1,000,000, not -1",
    ),
    (
        SERVICE + "[[caller]]\nservice = 'shop'\npolicy = 'fastest'",
        '5: caller.policy: must be "least-outstanding", "p2c",',
    ),
    (
        SERVICE + "[[caller]]\nservice = 'shop'\ntimeout = 0",
        "5: caller.timeout: must be more than 0 and at most 86,400, not 0",
    ),
    (
        SERVICE + "[[caller]]\nservice = 'shop'\npeers = 65",
        "5: caller.peers: cannot pick 65 peers out of 64",
    ),
    # Events.
    ("[event]\nat = 1", "1: event: must be written as [[event]], not as a table"),
    (EVENT, "1: event: has no action: give one of cut, cut_one_way, heal,"),
    ("[[event]]\ncrash = 'p0'", "1: event.at: is missing"),
    (EVENT + "crash = 'p0'\npause = 'p1'", "4: event.pause: an event has one action"),
    (EVENT + "partition = 'p0'", "3: event.partition: there is no such key; there are"),
    (EVENT + "crsh = 'p0'", "3: event.crsh: there is no such key; did you mean crash?"),
    (EVENT + "crash = 'p0'\ntransport = 'udp'", "4: event.transport: belongs to block, not to"),
    ("[[event]]\nat = 60\ncrash = 'p0'", "2: event.at: 60 s is not before the end at 60 s"),
    ("[[event]]\nat = -1\ncrash = 'p0'", "2: event.at: must be from 0 to"),
    (EVENT + "heal = true\nfor = 3", "4: event.for: heal has no duration: remove it"),
    (EVENT + "heal = false", "3: event.heal: can only be true"),
    (EVENT + "restart = 'p0'\nfor = 3", "4: event.for: restart has no duration: down says"),
    (EVENT + "crash = 'p0'\nif = 3", "4: event.if: must be true or false, not 3"),
    (EVENT + "pause = 'p0'\nfor = 0", "4: event.for: must be more than 0"),
    (EVENT + "crash = 'p0'\ntimes = 3", "4: event.times: needs every"),
    (EVENT + "crash = 'p0'\ntimes = 0", "4: event.times: must be from 1 to 100,000, not 0"),
    (EVENT + "crash = '1'\nevery = 0", "4: event.every: must be more than 0"),
    (EVENT + "crash = '1'\nevery = 1e-9", "4: event.every: all events together happen at most"),
    (EVENT + "crash = '1'\ntimes = 60\nevery = 2", "4: event.times: the last of 60 times is at"),
    (EVENT + "pause = 'p0'\nfor = 3\nevery = 2", "4: event.for: 3 s is longer than every (2 s)"),
    (EVENT + "join = 0", "3: event.join: must be from 1 to 999,999, not 0"),
    (EVENT + "join = 999_990", "3: event.join: with the peers that join there are 1,000,054"),
    (EVENT + "slow = 'p0'", "3: event.slow: needs each_ms as well"),
    (EVENT + "slow = 'p0'\neach_ms = 0", "4: event.each_ms: must be more than 0"),
    (EVENT + "block = 'p0'", "3: event.block: needs transport as well"),
    (
        EVENT + "block = 'p0'\ntransport = 'udp'\nabove = 1501",
        "5: event.above: must be from 0 to 1,500",
    ),
    (EVENT + "block = 'p0'\ntransport = 'tcp'", '4: event.transport: must be "udp" or "stream"'),
    (EVENT + "disturb = 'p0'", "3: event.disturb: needs one of loss, duplication, reordering"),
    (EVENT + "disturb = 'p0'\nlag_ms = -1", "4: event.lag_ms: must be from 0 to 60,000, not -1"),
    (EVENT + "skew = 'p0'", "3: event.skew: needs seconds as well"),
    (EVENT + "skew = 'p0'\nseconds = inf", "4: event.seconds: must be from -1,000,000,000 to"),
    (EVENT + "restart = 'p0'\ndown = -1", "4: event.down: must be from 0 to"),
    (EVENT + "restart = 'p0'\ngraceful = 1", "4: event.graceful: must be true or false, not 1"),
    # Groups.
    (EVENT + "cut = 'p0'", "3: event.cut: must be a list of groups"),
    (EVENT + "cut = [['p0']]", "3: event.cut: needs at least two groups, not 1"),
    (EVENT + "cut_one_way = ['p0', 'p1', 'p2']", "3: event.cut_one_way: needs exactly two groups"),
    (EVENT + "cut = [\n['p0'],\n[]]", "5: event.cut: an empty group has no peers"),
    (EVENT + "cut = ['p0', ['p1', 'p0..p3']]", "3: event.cut: groups 1 and 2 both have p0"),
    (EVENT + "cut = ['p0..p9', 'p5']", "3: event.cut: groups 1 and 2 both have p5"),
    (ZONES + EVENT + "cut = ['a', 'p31']", "7: event.cut: groups 1 and 2 both have p31"),
    (EVENT + "cut = ['p0', 'all']", "3: event.cut: groups 1 and 2 both have p0"),
    (EVENT + "cut = ['rest', 'rest']", "3: event.cut: groups 1 and 2 both have the rest"),
    (EVENT + "cut = ['p0..p63', 'rest']", "3: event.cut: no peer is left for the rest of 64 peers"),
    (EVENT + "cut = ['60%', '60%']", "3: event.cut: cannot pick 76 peers out of 64"),
    (EVENT + "cut = [\n['p0'],\n['p1',\n'z']]", "6: event.cut: there is no zone or peer 'z'; give"),
    (ZONES + EVENT + "crash = 'al'", "7: event.crash: there is no zone or peer 'al'; did you"),
    ("peers = 1\n" + EVENT + "cut = ['p0', 'rest']", "4: event.cut: one peer cannot be cut from"),
    (EVENT + "crash = 'p64'", "3: event.crash: there is no peer p64: the last is p63"),
    (EVENT + "crash = 'p9..p3'", "3: event.crash: the range p9..p3 is empty"),
    (EVENT + "crash = '0%'", "3: event.crash: a share must be more than 0% and at most 100%"),
    (EVENT + "crash = '100.1%'", "3: event.crash: a share must be more than 0% and at most 100%"),
    (EVENT + "crash = 0", "3: event.crash: a number of peers must be at least 1, not 0"),
    (EVENT + "crash = 65", "3: event.crash: cannot pick 65 peers out of 64"),
    (EVENT + "crash = [\n'p0',\n1.5]", "5: event.crash: must be a peer, a zone"),
    (EVENT + "crash = []", "3: event.crash: an empty group has no peers"),
    (
        "[[event]]\nat = 9\njoin = 2\n[[event]]\nat = 8\ncrash = 'p64'",
        "6: event.crash: there is no peer p64: the last is p63",
    ),
    # Files that are not TOML, or that try to exhaust the parser.
    ("peers = 64\nseed = \n", "2: this is not TOML: "),
    ("a = 1\na = 2", "2: this is not TOML: "),
    ("\nx = [", "2: this is not TOML: "),
    ("\npeers = " + "9" * 5000 + "\n\n", "2: this is not TOML: peers has a number of thousands"),
    ("\nx = " + "[" * 2000 + "]" * 2000, "2: this is not TOML: tables or lists are nested too"),
    ("\nx = " + "{x = " * 2000, "2: this is not TOML: tables or lists are nested too"),
    ("\n\n" + "a." * 100_000 + "a = 1", "3: this is not TOML: tables or lists are nested too"),
    ("[" + "'a'." * 50_000 + "a]", "1: this is not TOML: tables or lists are nested too"),
    ("x = " + '"""\\"' * 30_000, "this is not TOML: "),
    ("[network]\n" + "a." * 15 + "a = {" + "a." * 15 + "a = '$x'}", "2: network.a.a.a.a.a.…: "),
]  # fmt: skip

# Changes of built-in scenarios, and how their errors begin.
CHANGES: Final = [
    ("partition", {"peers": "0"}, "parameter peers: must be from 1 to 1,000,000, not 0"),
    ("partition", {"peers": "many"}, "parameter peers: must be an integer, not 'many'"),
    ("partition", {"peers": "1"}, "parameter peers: zone 'zone-b' gets none of 1 peers"),
    ("asymmetric", {"peers": "1"}, "parameter peers: one peer cannot be cut from itself"),
    ("partition", {"cut_at": "60"}, "parameter cut_at: 60 s is not before the end at 60 s"),
    ("partition", {"duration": "10"}, "parameter duration: 10 s is not before the end at 10 s"),
    ("partition", {"cut_for": "-1"}, "parameter cut_for: must be more than 0"),
    ("partition", {"cut_for": "long"}, "parameter cut_for: must be a number, not 'long'"),
    ("partition", {"peers": "6_4"}, "parameter peers: must be an integer, not '6_4'"),
    ("partition", {"peers": "٣"}, "parameter peers: must be an integer, not '٣'"),
    ("partition", {"cut_for": "1_0.5"}, "parameter cut_for: must be a number, not '1_0.5'"),
    ("partition", {"cut_for": "nan"}, "parameter cut_for: must be more than 0"),
    ("partition", {"cut_fro": "9"}, "parameter 'cut_fro' is unknown: did you mean cut_for?"),
    ("partition", {"x": "9"}, "parameter 'x' is unknown: there are cut_at, cut_for, zone, peers,"),
    ("partition", {"loss": "1.1"}, "parameter loss: must be from 0 to 1, not 1.1"),
    ("partition", {"loss": "0", "network.loss": "1"}, "parameter network.loss: sets the same"),
    ("partition", {"latency": "-1"}, "parameter latency: must be from 0 to 10,000, not -1"),
    ("partition", {"latency": "1", "network.latency.low_ms": "1"}, "parameter latency: sets the"),
    ("partition", {"profile": "LAN"}, 'parameter profile: must be "lan"'),
    ("partition", {"probe_timeout": "2"}, "parameter probe_timeout: probe_timeout (2.0) must"),
    (
        "partition",
        {"settings.packet_limit": "1"},
        "parameter settings.packet_limit: packet_limit must be from",
    ),
    ("propagate", {"workload.changes": "1"}, "parameter workload.changes: sets the same value as"),
    ("flapping-link", {"cut_for": "9"}, "parameter cut_for: 9 s is longer than every (8 s)"),
    ("flapping-link", {"cuts": "8"}, "parameter cuts: the last of 8 times is at 61 s"),
    ("flapping-link", {"cuts": "1.5"}, "parameter cuts: must be an integer, not 1.5"),
    ("asymmetric", {"unheard": "100%"}, "parameter unheard: no peer is left for the rest of 64"),
    ("asymmetric", {"unheard": "some"}, "parameter unheard: there is no zone or peer 'some'"),
    ("crash", {"victims": "$x"}, "parameter victims: must be a short string"),
    ("churn", {"joins": "1000000"}, "parameter joins: must be from 1 to 999,999"),
    ("partitoin", {}, "there is no scenario 'partitoin': did you mean partition?"),
    ("x" * 99, {}, "there is no scenario 'xxxxx"),
]  # fmt: skip


# Returns the error, if any; only a `ScenarioError` of one line is accepted.
def refusal(path: str, changes: dict[str, str] | None = None) -> str | None:
    try:
        load_scenario(path, changes)
    except ScenarioError as error:
        told = str(error)
    else:
        return None
    assert told.splitlines() == [told]
    assert len(told) < 400 + len(path)
    return told


def sentence(path: str, changes: dict[str, str] | None = None) -> str:
    told = refusal(path, changes)
    assert told is not None, "nothing was found wrong"
    return told


@pytest.mark.long
@pytest.mark.parametrize(("text", "expected"), FILES, ids=[case[1][:40] for case in FILES])
def test_a_mistake_in_a_file_names_its_line_and_key(
    tmp_path: Path, text: str, expected: str
) -> None:
    """The error is one sentence with the place, the problem and the correct form."""
    file = tmp_path / "mine.toml"
    file.write_bytes(text.encode())

    told = sentence(str(file))

    assert told.startswith(f"{file}:")
    assert expected in told
    if expected[0].isdigit():
        assert told.startswith(f"{file}:{expected}")


@pytest.mark.parametrize(("name", "changes", "expected"), CHANGES)
def test_a_mistake_in_a_change_names_the_parameter(
    name: str, changes: dict[str, str], expected: str
) -> None:
    """The error names a value of the command line, not a file that the user never saw."""
    assert sentence(name, changes).startswith(expected)


def test_a_change_is_blamed_where_a_file_was_right(tmp_path: Path) -> None:
    """If a file is valid without the change, the error names the change."""
    file = tmp_path / "mine.toml"
    file.write_text("duration = 20\n[[event]]\nat = 10\ncrash = 'p9'\n")

    assert load_scenario(str(file)).duration == 20
    assert sentence(str(file), {"peers": "5"}).startswith("parameter peers: there is no peer p9")
    assert sentence(str(file), {"duration": "5"}).startswith("parameter duration: 10 s is not")


def test_files_that_cannot_be_read(tmp_path: Path) -> None:
    """A missing file, a folder, invalid UTF-8 and a huge file each have their own error."""
    assert "No such file" in sentence(str(tmp_path / "none.toml"))
    assert "Is a directory" in sentence(f"{tmp_path}/")
    assert "cannot be read" in sentence("a\0b.toml")
    file = tmp_path / "mine.toml"
    file.write_bytes(b"peers = 3\nname = '\xff'\n")
    assert sentence(str(file)).startswith(f"{file}:2: this is not UTF-8: save it")
    file.write_bytes(b"#" * (4096 * 1024 + 1))
    assert "is larger than 4096 KiB" in sentence(str(file))


# Each value after "=" in the complete example, as the text before and after it.
def _places() -> list[tuple[str, str]]:
    text = complete_example()
    return [
        (text[: found.start(1)], text[found.end(1) :])
        for found in re.finditer(r"^\w+ = (.+)$", text, re.MULTILINE)
    ]


SCALARS: Final = st.one_of(
    st.integers().map(str),
    st.floats().map(repr),
    st.sampled_from(["true", "false", "1979-05-27", "07:32:00", "0xffffffffffffffffffff", "1e999"]),
    st.text(st.characters(exclude_characters="'", min_codepoint=32, max_codepoint=126)).map(repr),
    st.sampled_from(["'$x'", "'all'", "'rest'", "'p5'", "'p0..p99'", "'200%'", "'5'", "'zone-a'"]),
)
GARBAGE: Final = st.one_of(
    st.text(max_size=20),
    st.recursive(
        SCALARS,
        lambda inner: st.one_of(
            st.lists(inner, max_size=4).map(lambda items: f"[{', '.join(items)}]"),
            st.lists(inner, max_size=3, unique=True).map(
                lambda items: "{" + ", ".join(f"k{n} = {v}" for n, v in enumerate(items)) + "}"
            ),
        ),
        max_leaves=8,
    ),
)


@given(place=st.sampled_from(_places()), value=GARBAGE)
def test_garbage_for_one_value_is_refused_in_a_sentence(
    tmp_path_factory: pytest.TempPathFactory, place: tuple[str, str], value: str
) -> None:
    """Any text in place of a value either loads or gives one `ScenarioError`."""
    file = tmp_path_factory.getbasetemp() / "garbage.toml"
    file.write_bytes(f"{place[0]}{value}{place[1]}".encode(errors="replace"))

    told = refusal(str(file))

    assert told is None or told.startswith(f"{file}:")


NAMES: Final = sorted(load_scenario("flapping-link").parameters)


@given(name=st.sampled_from(NAMES), text=st.one_of(st.text(max_size=12), SCALARS))
def test_garbage_for_one_parameter_is_refused_in_a_sentence(name: str, text: str) -> None:
    """Any text for a parameter either loads or gives an error that names the parameter."""
    told = refusal("flapping-link", {name: text})

    assert told is None or told.startswith(f"parameter {name}: ")


def test_all_wrong_values_are_named_in_the_order_of_the_file(tmp_path: Path) -> None:
    """You can correct them at once; errors that only follow from them are left out."""
    file = tmp_path / "mine.toml"
    file.write_text("duration = 0\npeers = -1\n[[event]]\nat = 5\nevery = 0\ncrash = 'p9'\n")

    with pytest.raises(ScenarioError) as error:
        load_scenario(str(file))

    assert re.findall(r"mine\.toml:(\d+): ([\w.]+): must be", str(error.value)) == [
        ("1", "duration"),
        ("2", "peers"),
        ("5", "event.every"),
    ]


@pytest.mark.parametrize(
    ("event", "meant"),
    [
        ('duration = 5, drain = "b"', "for"),
        ('crash = "db"', 'stop = "db"'),
        ('pause = "db"', 'hang = "db"'),
    ],
)
def test_a_suggestion_goes_by_meaning_before_spelling(tmp_path, event, meant) -> None:
    file = tmp_path / "mine.toml"
    mesh = 'zone = [{ name = "b" }]\nservice = [{ name = "db" }]'
    file.write_text(f"{mesh}\nevent = [{{ at = 1, {event} }}]")
    with pytest.raises(ScenarioError, match=f"did you mean {meant}"):
        load_scenario(file)
