"""Runs the transcripts in docs/explanation/rules-by-example.md, as etcd's raft runs its testdata.

The left column of a transcript is the input, and the right one is the output. To add a story, write
a header with one of the `VIEWS`, and the steps that `stages.py` knows; then run `make samples`.
"""
