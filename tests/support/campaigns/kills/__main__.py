"""Runs seeds, and prints their losses: PYTHONPATH=tests/support python -m campaigns.kills"""

import argparse
import logging
import random
import sys

from .runs import run


def _say(line):
    print(line, flush=True)  # noqa: T201 - it is a command


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first", type=int, default=random.randrange(10**6), help="default: new")
    parser.add_argument("--count", type=int, default=100)
    parser.add_argument("--power-cuts", action="store_true", help="in place of kills")
    options = parser.parse_args()
    logging.getLogger("gossamer").addHandler(logging.NullHandler())
    failed = []
    for seed in range(options.first, options.first + options.count):
        result = run(seed, power_cuts=options.power_cuts)
        if result.lost:
            failed.append(seed)
        verdict = "FAILED" if result.lost else "clean"
        _say(f"seed {seed}: {verdict}, {result.acknowledged.total()} changes, {result.mesh}")
        for line in result.lost[:5]:
            _say(f"  {line}")
    _say(f"{len(failed)} of {options.count} seeds failed: {failed}")
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
