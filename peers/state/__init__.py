"""The replicated state of a peer, without I/O: instances, keys and their history.

records    what all users of the gossip core share: formats, stamps, quotas
registry   instances and lookups; the last-writer-wins rule is in _conflict_resolution.py
kv         the key-value store; its last-writer-wins rule is in _last_writer_wins.py
history    the log of events
disk       what a peer writes to its disk, and restores from it
lazy       starts the directory of regions when it is needed
assembly   connects all of these to a core

All of them report changes through `subscribers`.
"""
