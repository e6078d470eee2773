"""The replicated state of a peer, without I/O: instances, keys and their history."""
