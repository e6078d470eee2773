"""Replication of records: this peer's own part, replicas of all others, and confirmations."""

from ._forwarded_heartbeats import HeartbeatForwarder as HeartbeatForwarder
from ._local_state import LocalState as LocalState, RecordTooLarge as RecordTooLarge
from ._replicas import AbsentOwners as AbsentOwners, Replicas as Replicas
from ._write_acks import WriteAck as WriteAck, WriteAcks as WriteAcks
