"""Dissemination: updates spread first along a tree, then in gossip rounds."""

from ._direct import suits_direct_delivery as suits_direct_delivery
from ._rumors import MEMBERSHIP as MEMBERSHIP, REGISTRY as REGISTRY, UNKNOWN as UNKNOWN
from ._tree_broadcast import Broadcaster as Broadcaster, UnknownUpdates as UnknownUpdates
