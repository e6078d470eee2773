"""The command line of Gossamer, which starts with `main`."""

from .entry_point import main as main
