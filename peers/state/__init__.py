"""The replicated state of a peer, without I/O: instances, keys and their history.

records    what all users of the gossip core share: formats, stamps, quotas
registry   instances and lookups; the last-writer-wins rule is in _conflict_resolution.py
kv         the key-value store; its last-writer-wins rule is in _last_writer_wins.py
history    the log of events
wiring     connects a registry and a store to a core
"""
