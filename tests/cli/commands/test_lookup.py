"""The filters of `gossamer lookup`, and its error if it finds nothing."""

import random
from collections.abc import Iterator

import pytest
from real.command_line import gossamer
from real.processes import RunningPeer, peers_in
from virtual.canned_peer import canned_peer

from gossamer.cli.commands.lookup import choose
from gossamer.cli.common.client import PeerClient
from gossamer.cli.common.failures import UserError
from gossamer.peers.balancing.policies import Chooser
from gossamer.peers.inputs import routes
from gossamer.peers.model import Filter, Instance, Lookup


@pytest.fixture(scope="module")
def peer(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningPeer]:
    """Yield a peer with three instances of `orders`, which the tests never change."""
    with peers_in(tmp_path_factory.mktemp("peer")) as starter:
        peer = starter.start("peer")
        peer.register("orders", "o-1", tags=["v2"], metadata={"team": "a", "x": ""}, port=1)
        peer.register("orders", "o-2", tags=["v2", "canary"], zone="z1", port=2, weight=0)
        peer.register("orders", "o-3", metadata={"team": "b"}, address="fd00::7", port=3, zone="z2")
        yield peer


@pytest.mark.processes
@pytest.mark.parametrize(
    ("options", "found"),
    [
        ("--tag v2 --tag !canary", "o-1"),
        ("--tag !v2", "o-3"),
        ("--meta team=a", "o-1"),
        ("--meta team=!a", "o-2 o-3"),
        ("--meta team=!a --meta team2=!x --zone z1", "o-2"),
        ("--near z2", "o-3 o-1 o-2"),
        ("--near z1 --tag v2 --all", "o-2 o-1"),
    ],
)
def test_lookup_takes_several_conditions(peer: RunningPeer, options: str, found: str) -> None:
    """You can require or exclude tags and metadata, and prefer a zone."""
    shown = gossamer("lookup", "orders", *options.split(), "--json", http=peer.http).json()
    assert [each["id"] for each in shown["instances"]] == found.split()


def test_a_service_that_has_no_port_is_explained(monkeypatch: pytest.MonkeyPatch) -> None:
    """The usual hint, `--all`, would not show its instances."""
    shown = routes.lookup("mail", portless=True).target
    answers = {"/v1/services/mail": {"instances": []}, shown: {"instances": [{"port": 0}]}}
    canned_peer(monkeypatch, answers)
    ended = gossamer("lookup", "mail", "--one")
    assert (ended.code, ended.out) == (1, "")
    assert "--portless" in ended.err
    answers[shown] = UserError("There is no parameter 'portless'")  # as earlier versions answer
    assert "try --all" in gossamer("lookup", "mail").err


@pytest.mark.parametrize("hidden", [[], [{"port": 0}]])
def test_watch_explains_it_too(monkeypatch: pytest.MonkeyPatch, hidden: list[object]) -> None:
    """It would wait for ever, though the service has instances."""
    shown = routes.lookup("mail", portless=True).target
    canned_peer(monkeypatch, {shown: {"instances": hidden}, "/v1/events": UserError("no history")})
    monkeypatch.setattr(
        PeerClient, "events", lambda *_, **__: [{"service": "mail", "instances": []}]
    )
    said = gossamer("watch", "mail").err
    assert "waiting for one" in said
    assert ("--portless" in said) == bool(hidden)


@pytest.mark.processes
def test_a_typing_error_in_a_service_is_named(peer: RunningPeer) -> None:
    """For a name unlike any other, the error has the peer's advice instead."""
    ended = gossamer("lookup", "ordrs", http=peer.http)
    assert (ended.code, ended.out) == (1, "")
    assert "There is no service 'ordrs' here; did you mean orders?" in ended.err
    assert "register an instance of it" in gossamer("lookup", "xyz", http=peer.http).err


@pytest.mark.processes
def test_nothing_found_names_what_was_asked(peer: RunningPeer) -> None:
    """The error repeats the filters, and says which to leave out; --one also exits with 1."""
    options = ["--tag", "v2", "--tag", "!v2", "--meta", "team=a b", "--near", "z1"]
    for more in ([], ["--one"]):
        ended = gossamer("lookup", "orders", *options, *more, http=peer.http)
        assert (ended.code, ended.out) == (1, "")
        assert ended.err == (
            "Error: There is no instance of orders with --tag v2 --tag '!v2' --meta 'team=a b',"
            " near z1 or elsewhere, now; try without --tag or --meta.\n"
        )


@pytest.mark.processes
@pytest.mark.parametrize(
    ("options", "named"),
    [
        (["--tag", "!"], "tag '!'"),
        (["--meta", "team=!"], "metadata team '!'"),
        (["--meta", "team"], "KEY=VALUE"),
        (["--near", "z" * 65], "near"),
        (["--one", "--all"], "--one"),
    ],
)
def test_a_condition_that_cannot_be_meant_is_bad_input(
    peer: RunningPeer, options: list[str], named: str
) -> None:
    """An invalid filter is an error; it must not silently mean "all" or "none"."""
    ended = gossamer("lookup", "orders", *options, http=peer.http)
    assert (ended.code, ended.out, ended.err.count("\n")) == (2, "", 1)
    assert named in ended.err


@pytest.mark.processes
def test_one_instance_is_printed_by_its_address(peer: RunningPeer) -> None:
    """The output is ready for a connection; an instance of weight 0 comes only without others."""

    def one(*options: str) -> str:
        found = gossamer("lookup", "orders", "--one", *options, http=peer.http)
        assert (found.code, found.err) == (0, "")
        return found.out

    assert {one("--tag", "v2") for _ in range(5)} == {"127.0.0.1:1\n"}
    assert one("--zone", "z1") == "127.0.0.1:2\n"
    assert {one("--near", "z2") for _ in range(5)} == {"[fd00::7]:3\n"}
    document = gossamer("lookup", "orders", "--one", "--zone", "z1", "--json", http=peer.http)
    assert [each["id"] for each in document.json()["instances"]] == ["o-2"]
    missing = gossamer("lookup", "nosuch", "--one", http=peer.http)
    assert (missing.code, missing.out) == (1, "")
    assert "nosuch" in missing.err


def test_one_is_chosen_as_a_peer_chooses() -> None:
    """The command has its own short code for the choice, which must select the same instances."""
    seed = random.randrange(1 << 32)
    rng = random.Random(seed)
    for _ in range(300):
        rows = [
            {
                "id": str(number),
                "verified": rng.random() < 0.6,
                "weight": rng.choice([0, 0, 1, 7]),
                "zone": rng.choice([None, "z1", "z2"]),
            }
            for number in range(rng.randint(1, 5))
        ]
        near = rng.choice([None, "z1", "z9"])
        unseen = dict.fromkeys(Instance.__dataclass_fields__) | {"routed": True}
        instances = tuple(Instance(**{**unseen, **row}) for row in rows)  # type: ignore[arg-type]
        found = Lookup("orders", instances, index=1, filter=Filter.read(near=near))
        chooser = Chooser()
        # Round robin reaches every candidate.
        candidates = {chooser.choose(found, "round_robin").id for _ in rows}
        for _ in range(5):
            (chosen,) = choose(rows, near)
            assert chosen["id"] in candidates, f"seed {seed}: {rows}, near {near}"


@pytest.mark.processes
def test_a_name_in_another_spelling_is_answered_with_the_one_that_was_meant(
    peer: RunningPeer,
) -> None:
    """Every command that takes a service suggests the right spelling."""
    for command in (
        "lookup ORDERS",
        "lookup Orders --one",
        "heartbeat or-ders x",
        "accept-loss ORDERS",
    ):
        ended = gossamer(*command.split(), http=peer.http)
        assert (ended.code, ended.out) == (1, "")
        assert ended.err.endswith("did you mean orders?\n")


@pytest.mark.long
@pytest.mark.parametrize(
    ("given_up", "said"), [(["apac"], "it was lost and given up;"), ([], "it knows eu,")]
)
def test_a_region_that_was_given_up_is_not_taken_for_a_slip(monkeypatch, given_up, said):
    canned_peer(monkeypatch, {"/v1/regions": {"regions": [{"name": "eu"}], "given_up": given_up}})
    found = gossamer("lookup", "orders", "--region", "apac")
    assert (found.code, said in " ".join(found.err.split())) == (1, True)
