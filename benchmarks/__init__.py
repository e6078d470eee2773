"""Benchmarks, grouped by subject; `python -m benchmarks` lists and runs them."""
