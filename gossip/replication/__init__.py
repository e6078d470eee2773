"""Replication of records: this peer's own part, replicas of all others, and confirmations."""

from ._forwarded_heartbeats import Renewals as Renewals
from ._local_state import OwnPart as OwnPart, RecordTooLarge as RecordTooLarge
from ._replicas import AbsentOwners as AbsentOwners, Replicas as Replicas
from ._write_acks import Receipt as Receipt, Receipts as Receipts
