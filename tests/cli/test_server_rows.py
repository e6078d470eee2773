"""A web server's workers and keeper are one row in `members` and `top`."""

import json
import re
import sys
from contextlib import suppress
from random import Random

import click
import pytest
import trio
from real.command_line import gossamer
from rich.console import Console
from virtual.canned_peer import canned_peer
from virtual.http_wire import open_peer_lab
from virtual.web_servers import Server, open_server_town
from virtual.whole_peers import run_seeded

from gossamer.cli import main
from gossamer.cli.common.client import PeerClient, read_peer
from gossamer.cli.top._screen import Screen
from gossamer.cli.top._screen_data import MeshView

pytestmark = pytest.mark.long


async def _record_responses():
    """Two servers run on one host; `thumbs` has lost a worker, and `mail` on another has died."""
    async with open_server_town() as town:
        seed, rng = await town.start(1), Random(1)
        _, thumbs, mail = [
            await Server(town, host, ["10.0.0.1:7940"], rng, service).start(workers)
            for host, service, workers in [(2, "orders", 4), (2, "thumbs", 2), (3, "mail", 2)]
        ]
        for peer in (thumbs.workers[0], *mail.peers):
            peer.abort()
        await trio.sleep(20)
        async with open_peer_lab(seed) as lab:
            paths = (f"/v1/{name}" for name in ("members", "info", "overview", "services"))
            return json.dumps({path: (await lab.connect().get(path)).json for path in paths})


@pytest.fixture(scope="module")
def recorded():
    return run_seeded(1, _record_responses)


@pytest.fixture
def responses(monkeypatch, recorded):
    return canned_peer(monkeypatch, json.loads(recorded))


@pytest.fixture
def rows(responses, monkeypatch, capsys):
    """Return a function that returns the name and status of each row of `members` in a terminal."""

    def run(*options):
        monkeypatch.setenv("COLUMNS", "80")
        monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
        with suppress(SystemExit):
            main(["members", *options])
        text = re.sub("-[0-9a-f]{6,8}", "-N", click.unstyle(capsys.readouterr().out))
        return sorted(re.findall(r"^(\S.*?) +10\.0\.0\S+ +(\w+)", text, re.MULTILINE))

    return run


def test_members_has_a_row_for_each_status_of_a_server(rows):
    assert rows() == [
        ("p1", "alive"),
        ("web (mail, 2 workers)", "dead"),
        ("web (orders, 4 workers)", "alive"),
        ("web (thumbs, 1 worker)", "alive"),
        ("web-N (thumbs)", "dead"),
    ]


def test_all_pipes_and_json_have_every_member(rows):
    assert len(gossamer("members").out.splitlines()) == 1 + 12
    assert len(json.loads(gossamer("members", "--json").out)["members"]) == 12
    assert len(rows("--all")) == 12


@pytest.mark.parametrize(
    "remark",
    [
        {"version": "0.19.0"},
        {"zone": "east"},
        {"path": "udp blocked"},
        {"clock_offset": 60.0},
        {"conflict": "10.0.0.9:7940"},
        {"drains": ["zone east"], "drained": 0, "instances": 1},
    ],
)
def test_a_worker_with_a_remark_has_its_own_row(rows, responses, remark):
    overview = responses["/v1/overview"]["members"]["changed"]
    name = next(each["name"] for each in overview if each.get("services") == ["orders"])
    next(each for each in responses["/v1/members"]["members"] if each["name"] == name).update(
        remark
    )
    assert {("web (orders, 3 workers)", "alive"), ("web-N (orders)", "alive")} <= {*rows()}


def test_top_groups_them_likewise(responses):
    view = MeshView(PeerClient(read_peer("127.0.0.1:1", {})))
    view._ask()
    console = Console(width=200, color_system=None)
    with console.capture() as captured:
        console.print(Screen(view).frame(200, 24))
    assert sorted(re.findall(r"web \((.+?)\)", captured.get())) == [
        "mail, 2 workers",
        "orders, 4 workers",
        "thumbs, 1 worker",
    ]
