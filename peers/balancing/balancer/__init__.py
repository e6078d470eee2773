"""Balancers choose the instance for each call of a service, and learn from the results."""

from gossamer.gossip import set_module

from ._balancer import Balancer as Balancer, Call as Call, Finder as Finder

set_module("gossamer.balance", Balancer, Call)
