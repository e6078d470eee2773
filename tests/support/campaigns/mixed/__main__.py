"""Runs seeds, and prints their breaches: PYTHONPATH=tests/support python -m campaigns.mixed"""

import argparse
import logging
import random
import sys

from .plans import plan_of
from .runs import run, shrink, trace_of


def _say(*lines):
    print(*lines, sep="\n", flush=True)  # noqa: T201 - it is a command


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first", type=int, default=random.randrange(10**6), help="default: new")
    parser.add_argument("--count", type=int, default=200)
    parser.add_argument("--shrink", action="store_true", help="simplify and trace what fails")
    options = parser.parse_args()
    logging.disable(logging.WARNING)
    failed = []
    for plan in map(plan_of, range(options.first, options.first + options.count)):
        if (breach := run(plan)) is None:
            _say(f"seed {plan.seed}: clean")
            continue
        failed.append(plan.seed)
        _say(f"seed {plan.seed}: FAILED, {breach.what} {breach.service}", f"  {breach.details}")
        if options.shrink:
            small = shrink(plan, breach)
            _say(small, *trace_of(small, breach.service or min(small.services, default="")))
    _say(f"{len(failed)} of {options.count} seeds failed: {failed}")
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
