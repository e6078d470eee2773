"""Broadcasts: messages to all peers, which replication carries as records of their sender.

_format    the records
_sender    writes this peer's broadcasts within their limits, and withdraws them after five minutes
_receiver  reads those of other peers, each once and in order, and notices gaps
_filters   decides whether an event of Consul is for this peer
_inbox     keeps what this process has received, for its readers
"""

from ._receiver import Broadcasts as Broadcasts
