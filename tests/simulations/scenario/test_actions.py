"""A new action must be classified: a fault outside its union would fail no call."""

from typing import get_args

from gossamer.simulations.scenario import (
    Action,
    NetworkFault,
    ProcessFault,
    ServiceAction,
    event_name,
)
from gossamer.simulations.scenario._events import ACTIONS

# These are no faults of the network, of a process or of a service.
OTHERS = ["heal", "join", "skew", "drain", "broadcast", "burst"]


def names(*unions):
    return sorted(event_name(kind) for union in unions for kind in get_args(union))


def test_each_action_is_of_one_kind():
    classified = sorted(names(NetworkFault, ProcessFault, ServiceAction) + OTHERS)
    assert classified == names(Action) == sorted(ACTIONS.keys() - {"cut_one_way"})
