"""Names: two living peers with one name, and default names."""

import signal
import sys
from pathlib import Path

import pytest
from real.lab import Host, NetworkLab
from real.lab_peers import LabPeer
from real.namespaces import needs_namespaces
from real.needed import outside_ci
from real.processes import eventually, everywhere, throughout

pytestmark = [*needs_namespaces(), pytest.mark.long]


class Known:
    """A peer `web` with an instance, and two other members."""

    def __init__(self, lab: NetworkLab, data: Path | None = None) -> None:
        self.hosts: list[Host] = lab.hosts(3)
        first, second, home = self.hosts
        self.third = first.peer("third")
        self.fourth = second.peer("fourth", "--join", first.seed)
        self.web = home.peer("web", "--join", first.seed, data=data)
        self.all = [self.third, self.fourth, self.web]
        everywhere(self.all, lambda peer: len(peer.members("alive")) == 3, 30)
        self.web.register("orders", "of-the-first")
        self.epoch = self.web.info()["epoch"]
        self.address = self.web.gossip
        everywhere(self.all, self.is_well, 30)

    def is_well(self, peer: LabPeer) -> bool:
        """Return whether a peer shows the first life of `web`, without a fault."""
        shown = peer.member("web")
        return (
            (shown["address"], shown["epoch"]) == (self.address, self.epoch)
            and peer.lookup("orders") == {"of-the-first"}
            and peer.is_calm(3)
        )

    def all_are_well(self) -> bool:
        return all(map(self.is_well, self.all))


def names_conflict(peer: LabPeer, host: Host) -> bool:
    """Return whether a peer shows that another process on `host` wants the name `web`."""
    conflict = peer.info()["conflict"]
    return bool(
        conflict and conflict["name"] == "web" and conflict["address"].startswith(host.address)
    )


def last_sentence(log: str) -> str:
    """Return the last line of a log, which says why the process ended."""
    assert "Traceback" not in log
    return log.rstrip().splitlines()[-1]


@pytest.mark.parametrize(
    ("through", "data"),
    [
        ("a third", "none"),
        ("the namesake", "copied"),
        ("a third", "copied"),
        ("the namesake", "none"),
    ],
)
@outside_ci
def test_a_newcomer_whose_name_lives_ends_and_nobody_else_minds(
    lab: NetworkLab, tmp_path: Path, through: str, data: str
) -> None:
    """The newcomer exits with 2 and one sentence; the first peer keeps its name and instances.

    All members show the conflict.
    """
    known = Known(lab, tmp_path / "web" if data == "copied" else None)
    seed = known.hosts[0 if through == "a third" else 2].seed
    host = lab.host()
    copy = known.web.copy_data() if data == "copied" else None
    newcomer = host.peer("web", "--join", seed, data=copy, serves=False)
    code, log = newcomer.ended()
    assert code == 2, log
    assert "web" in last_sentence(log)
    assert known.address in last_sentence(log)
    everywhere(known.all, lambda peer: names_conflict(peer, host), 10)
    throughout(known.all_are_well, 5)


@outside_ci
def test_a_second_peer_of_a_name_on_the_same_host_is_refused_too(lab: NetworkLab) -> None:
    """A peer with the same name at another port is refused as well."""
    known = Known(lab)
    home = known.hosts[2]
    code, log = home.peer("web", "--join", known.hosts[0].seed, serves=False).ended()
    assert code == 2, log
    assert known.address in last_sentence(log)
    throughout(known.all_are_well, 5)


@outside_ci
def test_attempts_without_end_are_logged_ever_more_rarely(lab: NetworkLab) -> None:
    """If a supervisor restarts the newcomer repeatedly, the logs stay short."""
    known = Known(lab)
    host = lab.host()
    for _ in range(8):
        code, log = host.peer("web", "--join", known.hosts[0].seed, serves=False).ended()
        assert code == 2, log
        assert known.all_are_well()
    for peer in known.all:
        assert 1 <= len(peer.logged(rf"\bweb\b.*{host.address}")) <= 4


@outside_ci
def test_of_two_that_start_together_one_stays(lab: NetworkLab) -> None:
    """Two peers with one name start through different members; one of them exits with 2."""
    peers = lab.mesh(4)
    rivals = [
        host.peer("web", "--join", peers[number].gossip, serves=False)
        for number, host in enumerate(lab.hosts(2))
    ]
    eventually(lambda: any(rival.process.poll() is not None for rival in rivals), 60)
    gone, stays = sorted(rivals, key=lambda rival: rival.process.poll() is None)
    assert gone.ended()[0] == 2
    stays.await_ready()
    everywhere([*peers, stays], lambda peer: peer.is_calm(5), 30)
    throughout(lambda: all(peer.member("web")["address"] == stays.gossip for peer in peers), 5)


@outside_ci
def test_a_conflict_ends_when_the_other_has_gone(lab: NetworkLab) -> None:
    """All members show the conflict for 60 s after the last attempt, and not much longer."""
    known = Known(lab)
    host = lab.host()
    assert host.peer("web", "--join", known.hosts[0].seed, serves=False).ended()[0] == 2
    everywhere(known.all, lambda peer: names_conflict(peer, host), 10)
    throughout(lambda: all(names_conflict(peer, host) for peer in known.all), 40, pause=1)
    everywhere(known.all, lambda peer: peer.info()["conflict"] is None, 60)
    assert known.all_are_well()


_EMBEDDED = """
import sys, trio
from gossamer import Conflict, GossamerError, PeerConfig, open_peer

async def main():
    async with open_peer(PeerConfig(name="web", join=[sys.argv[1]])) as peer:
        try:
            await peer.joined()
            print("joined", flush=True)
        except Conflict as error:
            print("conflict", error, flush=True)
        try:
            peer.register("orders", port=1, id="of-the-second")
        except GossamerError:
            pass
        found = peer.lookup("orders")
        print("degraded", found.degraded, flush=True)
        await trio.sleep_forever()

trio.run(main)
"""


def test_an_embedded_newcomer_hears_of_the_conflict_and_goes_on_answering(lab: NetworkLab) -> None:
    """`joined()` raises `Conflict`; lookups still work, and others do not see its registrations."""
    known = Known(lab)
    host = lab.host()
    with host.start(sys.executable, "-c", _EMBEDDED, known.hosts[0].seed) as program:
        assert program.stdout is not None
        said = program.stdout.readline()
        assert said.startswith("conflict "), said
        assert known.address in said
        assert program.stdout.readline() == "degraded True\n"
        throughout(known.all_are_well, 5)
        assert program.poll() is None


@pytest.mark.parametrize(
    ("host_dies", "data"),
    [
        (False, "copied"),
        (True, "none"),
        (False, "none"),
        (True, "copied"),
    ],
)
@outside_ci
def test_a_name_is_free_again_as_soon_as_its_peer_is_dead(
    lab: NetworkLab, tmp_path: Path, host_dies: bool, data: str
) -> None:
    """A replacement on another host is accepted before any member has detected the death."""
    known = Known(lab, tmp_path / "web" if data == "copied" else None)
    copy = None
    if host_dies:
        known.hosts[2].interfaces[0].set_carrier(False)
    known.web.kill()
    if data == "copied":
        copy = known.web.copy_data()
    host = lab.host()
    again = host.peer("web", "--join", known.hosts[0].seed, data=copy)
    again.register("orders", "of-the-second")

    def accepted(peer: LabPeer) -> bool:
        return (
            peer.member("web")["address"] == again.gossip
            and peer.member("web")["status"] == "alive"
            # Copied data may restore the first peer's instance.
            and "of-the-second" in peer.lookup("orders")
        )

    present = [known.third, known.fourth, again]
    everywhere(present, accepted, 15)
    eventually(lambda: again.info()["joined"], 5)
    throughout(lambda: all(map(accepted, present)), 5)
    assert all(peer.info()["conflict"] is None for peer in present)


@outside_ci
def test_a_peer_that_left_may_come_back_anywhere(lab: NetworkLab) -> None:
    """A restart on another host is no conflict."""
    known = Known(lab)
    known.web.stop()
    again = lab.host().peer("web", "--join", known.hosts[0].seed)
    present = [known.third, known.fourth, again]
    everywhere(present, lambda peer: peer.is_calm(3), 15)
    assert all(peer.member("web")["address"] == again.gossip for peer in present)
    assert all(peer.info()["conflict"] is None for peer in present)


@outside_ci
def test_after_a_partition_that_hid_a_namesake_the_earlier_one_stays(lab: NetworkLab) -> None:
    """The later peer, which has served, keeps running outside the mesh and reports the conflict."""
    known = Known(lab)
    lab.cut([known.hosts[1]], [known.hosts[0], known.hosts[2]])
    hidden = lab.host()
    lab.cut([hidden], [known.hosts[0], known.hosts[2]])
    later = hidden.peer("web", "--join", known.hosts[1].seed)
    eventually(lambda: later.info()["joined"], 60)
    later.register("orders", "of-the-second")
    eventually(lambda: "of-the-second" in known.fourth.lookup("orders"), 30)

    lab.heal()

    everywhere(known.all, lambda peer: names_conflict(peer, hidden), 90)
    # The earlier peer takes one epoch above the other's, once.
    known.epoch = known.web.info()["epoch"]
    assert known.epoch > later.info()["epoch"]
    everywhere(known.all, known.is_well, 60)
    throughout(known.all_are_well, 5)
    assert later.process.poll() is None
    info = later.info()
    assert not info["joined"]
    assert info["conflict"] == {"name": "web", "address": known.address}
    assert "conflict" in later.reasons()
    assert later.logged(known.address)


@pytest.mark.parametrize("how", ["stopped", "cut off"])
@outside_ci
def test_a_peer_that_was_away_while_another_took_its_name_is_the_later_one(
    lab: NetworkLab, how: str
) -> None:
    """A peer that returns after another one took its name gives the name up, and reports this."""
    known = Known(lab)
    cable = known.hosts[2].interfaces[0]
    if how == "stopped":
        known.web.signal(signal.SIGSTOP)
    else:
        cable.set_carrier(False)
        eventually(lambda: len(known.web.members("alive")) == 1, 60)
    again = lab.host().peer("web", "--join", known.hosts[0].seed)
    again.register("orders", "of-the-second")
    present = [known.third, known.fourth, again]

    def replaced() -> bool:
        return all(
            peer.member("web")["address"] == again.gossip
            and peer.lookup("orders") == {"of-the-second"}
            for peer in present
        )

    eventually(replaced, 30)

    if how == "stopped":
        known.web.signal(signal.SIGCONT)
    else:
        cable.set_carrier(True)

    eventually(lambda: not known.web.info()["joined"], 60)
    assert known.web.info()["conflict"] == {"name": "web", "address": again.gossip}
    throughout(replaced, 5)


@outside_ci
def test_two_peers_without_a_name_on_one_host_are_two_members(lab: NetworkLab) -> None:
    """`run` uses the host's name, and appends the port if it is not the default one."""
    seed, host = lab.host("seed"), lab.host(hostname="web-1")
    first = seed.peer("seed")
    peers = [host.peer("", "--join", seed.seed) for _ in range(3)]
    assert [peer.name for peer in peers] == ["web-1", "web-1-7941", "web-1-7942"]
    everywhere([first, *peers], lambda peer: peer.is_calm(4), 30)


_UNNAMED = """
import sys, trio
from gossamer import PeerConfig, open_peer

async def main():
    directory = sys.argv[2] if len(sys.argv) > 2 else None
    config = PeerConfig(join=[sys.argv[1]], bind="0.0.0.0:0", data_dir=directory)
    async with open_peer(config) as peer:
        await peer.joined()
        print(peer.name, flush=True)
        await trio.to_thread.run_sync(sys.stdin.readline)

trio.run(main)
"""


@outside_ci
def test_services_that_embed_a_peer_without_a_name_do_not_collide(
    lab: NetworkLab, tmp_path: Path
) -> None:
    """Each name has the host's name and eight hex digits, which a data directory keeps."""
    seed, host = lab.host("seed"), lab.host(hostname="web-1")
    first = seed.peer("seed")
    kept = [str(tmp_path / "kept")]

    def named(*directory: str) -> str:
        with host.start(sys.executable, "-c", _UNNAMED, seed.seed, *directory) as program:
            assert program.stdout is not None
            return program.stdout.readline().strip()

    with (
        host.start(sys.executable, "-c", _UNNAMED, seed.seed) as one,
        host.start(sys.executable, "-c", _UNNAMED, seed.seed) as two,
    ):
        assert one.stdout is not None
        assert two.stdout is not None
        names = {one.stdout.readline().strip(), two.stdout.readline().strip()}
        eventually(lambda: first.is_calm(3), 30)
        assert set(first.members()) == {"seed", *names}
        for name in names:
            start, _, digits = name.rpartition("-")
            assert start == "web-1"
            assert len(digits) == 8
            assert int(digits, 16) >= 0
        one.communicate()
        two.communicate()
    assert named(*kept) == named(*kept)
    assert named() != named()
