"""Benchmarks with real peers, each in a process of its own."""
