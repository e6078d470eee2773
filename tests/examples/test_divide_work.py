"""The guide to dividing work holds, with its code as it is printed."""

from collections import Counter

import pytest
import trio
from manual import code_blocks, manual_page, named_files
from real.namespaces import needs_namespaces
from real.processes import eventually
from real.shells import shells_in

from gossamer.testing import memory_mesh

pytestmark = pytest.mark.long

PAGE = manual_page("divide-work.md")
JOBS = [f"feed-{number}" for number in range(60)]


class Pollers:
    """An instance at each peer of a test mesh."""

    def __init__(self, mesh):
        module = {}
        exec(named_files(PAGE)["ownership.py"], module)
        self._owns = module["owns"]
        self._mesh = mesh
        self._instances = {}
        for index in range(len(mesh.peers)):
            self.register(index)

    def register(self, index):
        peer = self._mesh.peers[index]
        self._instances[index] = peer.register("pollers", id=peer.name, port=9100)

    def jobs(self, index):
        peer, instance = self._mesh.peers[index], self._instances[index]
        return {job for job in JOBS if self._owns(peer, instance, job)}

    def shares(self, indexes):
        """Return the jobs of these pollers; fail unless each job has one owner among them."""
        shares = {index: self.jobs(index) for index in indexes}
        assert Counter(job for jobs in shares.values() for job in jobs) == Counter(JOBS)
        return shares


async def test_a_crash_moves_only_the_jobs_of_that_poller(autojump_clock):
    async with memory_mesh(5, seed=1) as mesh:
        pollers = Pollers(mesh)
        await mesh.agreed()
        before = pollers.shares(range(5))
        assert all(before.values())

        mesh.crash(4)
        await trio.sleep(2)
        assert all(jobs >= before[index] for index, jobs in pollers.shares(range(4)).items())

        await mesh.restart(4)
        pollers.register(4)
        await mesh.agreed()
        assert pollers.shares(range(5)) == before


async def test_a_newcomer_takes_its_share_and_no_other_job_moves(autojump_clock):
    async with memory_mesh(4, seed=1, region="eu") as mesh:
        pollers = Pollers(mesh)
        await mesh.agreed()
        before = pollers.shares(range(4))

        await mesh.start()
        pollers.register(4)
        await mesh.agreed()
        after = pollers.shares(range(5))
        taken = after.pop(4)
        assert len(taken) == pytest.approx(len(JOBS) / 5, rel=0.5)
        assert after == {index: jobs - taken for index, jobs in before.items()}


@pytest.mark.parametrize(
    ("sides", "seconds"),
    # An isolated peer doubts its own network, so it is slow to suspect the others.
    [(([0, 1, 2], [3, 4]), 30), (([0, 1, 2, 3], [4]), 120)],
    ids=["two groups", "one isolated"],
)
async def test_both_sides_of_a_partition_do_all_jobs(sides, seconds, autojump_clock):
    async with memory_mesh(5, seed=1) as mesh:
        pollers = Pollers(mesh)
        await mesh.agreed()
        before = pollers.shares(range(5))

        mesh.cut(*sides)
        await trio.sleep(seconds)
        for side in sides:
            assert all(jobs >= before[index] for index, jobs in pollers.shares(side).items())

        mesh.heal()
        await trio.sleep(30)
        assert pollers.shares(range(5)) == before


async def test_a_canary_rule_moves_no_job(autojump_clock):
    async with memory_mesh(2, seed=1) as mesh:
        pollers = Pollers(mesh)
        await mesh.agreed()
        before = pollers.shares(range(2))

        canary = mesh.peers[1]
        canary.register_or_replace(canary.find("pollers", canary.name).change(tags=["v2"]))
        canary.kv.put("gossamer/traffic/pollers", 'canary = "v2 50%"')
        await mesh.agreed()
        assert mesh.peers[0].traffic("pollers").canary
        assert pollers.shares(range(2)) == before


async def test_no_job_has_an_owner_while_no_poller_is_up(autojump_clock):
    async with memory_mesh(1) as mesh:
        pollers = Pollers(mesh)
        assert pollers.jobs(0) == set(JOBS)
        mesh.peers[0].report("pollers", "peer-0", "DOWN")
        assert not pollers.jobs(0)


class TestInShells:
    pytestmark = needs_namespaces()

    def test_the_pollers_print_what_the_page_shows(self, tmp_path):
        for name, source in named_files(PAGE).items():
            (tmp_path / name).write_text(source)
        [commands] = code_blocks(PAGE, "")
        of_three, of_two = (block.splitlines() for block in code_blocks(PAGE, "text"))

        def last_lines():
            return [shell.output().strip().rpartition("\n")[2] for shell in shells]

        with shells_in(tmp_path) as open_shell:
            shells = [open_shell() for _ in of_three]
            for shell, command in zip(shells, commands.splitlines(), strict=True):
                shell.type(command)
            eventually(lambda: last_lines() == of_three, 60)
            shells.pop().kill()
            eventually(lambda: last_lines() == of_two, 60)
