"""Prints seconds of a false status, and wake-ups: python -m campaigns.ttl_reports

It needs PYTHONPATH=tests/support.
"""

import argparse
import logging
import random
import sys
from collections import Counter, defaultdict

from .plans import plan_of
from .runs import MEASURES, play

_MESHES = ("released", "new", "new+released")


def _say(*cells):
    sys.stdout.write("".join(f"{cell:>12}" for cell in cells) + "\n")
    sys.stdout.flush()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first", type=int, default=random.randrange(10**6), help="default: new")
    parser.add_argument("--count", type=int, default=50)
    parser.add_argument("--meshes", nargs="+", default=_MESHES, help="new is the working tree")
    parser.add_argument("--by", choices=("fault", "habit", "api", "seed"), default="fault")
    options = parser.parse_args()
    logging.disable(logging.WARNING)
    plans = [plan_of(options.first + number) for number in range(options.count)]
    sys.stdout.write(f"{options.count} seeds from {options.first}\n")
    _say("mesh", options.by, *MEASURES)
    for mesh in options.meshes:
        rows = defaultdict(Counter)
        for plan in plans:
            for client, counts in play(plan, mesh).items():
                traits = {"fault": plan.fault_kind, "seed": plan.seed, **vars(client)}
                rows[traits[options.by]].update(counts)
        for name, counts in [*sorted(rows.items()), ("total", sum(rows.values(), Counter()))]:
            _say(mesh, name, *(round(counts[measure]) for measure in MEASURES))


if __name__ == "__main__":
    main()
