"""Set-up code that benchmarks share."""
