"""Client-side load balancing over the instances of a service."""

from gossamer.peers.balancing.balancer import Balancer as Balancer, Call as Call
from gossamer.peers.balancing.policies import Policy as Policy, PolicyName as PolicyName
