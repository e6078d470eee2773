"""A visit reads the members of a mesh."""

import pytest
from virtual.cores import NOW, Bench, address_of, converse, last_call

from gossamer.gossip.admission._decision import Visit


@pytest.mark.parametrize("members", [2, 200], ids=["a plain list", "a compressed list"])
@pytest.mark.parametrize(("seed", "result"), [("m1", Visit.FITS), ("stranger", Visit.UNFIT)])
def test_a_visit_shows_whether_a_seed_is_a_member(members, seed, result):
    host, visitor = Bench("host"), Bench("visitor").core
    for number in range(members):
        host.meet(f"m{number}")
    visitor.join([address_of(seed)], NOW)
    visits = visitor.inside.admission._visits
    visits.look_for_seed(7, host.core.address, NOW)
    converse(last_call(visitor), host.core.accept(visitor.address, NOW), NOW)
    assert visits.result([7], NOW) is result
