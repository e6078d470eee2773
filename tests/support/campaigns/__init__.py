"""The runs of `make explore`, `make soak` and `make fuzz`; tests try a few of each."""
