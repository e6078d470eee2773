"""The command line of a benchmark."""

import argparse
import sys
from pathlib import Path


def argument_parser(description: str | None) -> argparse.ArgumentParser:
    """Return a parser whose help shows the whole description, which explains the figures."""
    return argparse.ArgumentParser(
        prog=f"python -m benchmarks {Path(sys.argv[0]).stem}",
        description=description,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
