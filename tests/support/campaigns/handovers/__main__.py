"""Runs seeds, and prints their gaps: PYTHONPATH=tests/support python -m campaigns.handovers"""

import argparse
import logging
import random
import sys

from campaigns.containment import NotContained

from .plans import KINDS, plan_of
from .runs import breaches, shrink


def _say(line):
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first", type=int, default=random.randrange(10**6), help="default: new")
    parser.add_argument("--count", type=int, default=300)
    parser.add_argument("--kinds", nargs="+", choices=KINDS, default=KINDS, help="skip all others")
    parser.add_argument("--shrink", action="store_true", help="simplify each plan that fails")
    options = parser.parse_args()
    logging.disable(logging.WARNING)
    seeds = range(options.first, options.first + options.count)
    plans = [plan for plan in map(plan_of, seeds) if plan.kind in options.kinds]
    failed = 0
    for plan in plans:
        try:
            found = breaches(plan)
        except NotContained as error:
            failed += 1
            _say(f"seed {plan.seed}, {plan.kind}: FAILED\n  {error}\n  {plan}")
            continue
        failed += bool(found)
        _say(f"seed {plan.seed}, {plan.kind}: {'FAILED' if found else 'clean'}")
        for what, gap in found.items():
            _say(f"  {gap}\n  {shrink(plan, what) if options.shrink else plan}")
    _say(f"{failed} of {len(plans)} seeds failed")
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
