"""A running peer: its settings, disk, sockets, keys, tokens, health checks and sources."""
