"""Consul's HTTP API: a mount of a server of its own."""

from ._documents import node_id as node_id
from ._mapping import read_host_service as read_host_service
from ._mount import ConsulMount as ConsulMount
