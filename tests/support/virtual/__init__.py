"""Cores, registries and whole peers in one process, on virtual clocks and networks."""
