"""Balancers choose the instance for each call of a service, and learn from the results."""

from gossamer.gossip import set_module

from ._balancer import Balancer as Balancer, read_peer as read_peer
from ._call import (
    Attempt as Attempt,
    Call as Call,
    Deadline as Deadline,
    has_errno as has_errno,
    is_cancellation as is_cancellation,
    lacks_descriptors as lacks_descriptors,
)
from ._groups import GroupBalancer as GroupBalancer, Groups as Groups
from ._table import CallTable as CallTable

set_module("gossamer.balance", Balancer, Call)
