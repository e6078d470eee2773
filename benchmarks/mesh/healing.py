"""Compare the recovery from a partition, and its bytes, with the last release; it takes minutes.

That release lacks the fast anti-entropy. Recovery should be no slower, and send at most a fifth
more. Where the link is the limit, both are equally fast, and the seeds decide which is ahead.
Times are virtual, and are means with their standard error.
"""

from math import sqrt
from statistics import fmean, stdev

from virtual.healing import Conditions, heal

from benchmarks.support.options import argument_parser
from benchmarks.support.report import say

CONDITIONS = {
    "loss": Conditions(loss=0.2),
    "slow link": Conditions(seeds=16, records=1000, bits_per_second=256e3),
    "large registry": Conditions(peers=20, seeds=2, records=50_000),
    "flapping link": Conditions(flaps=((0.3, 2), (0.5, 1), (1, 14))),
    "older peers": Conditions(older_share=0.5),
}


def measure(conditions: Conditions) -> str:
    """Return the cells for the time of the recovery, and for the bytes that a peer sent."""
    seconds, sent = zip(*(heal(conditions, seed) for seed in range(conditions.seeds)), strict=True)
    standard_error = stdev(seconds) / sqrt(len(seconds))
    return f"{fmean(seconds):.2f} ± {standard_error:.2f} s | {fmean(sent):.0f} kB"


def main() -> None:
    """Print one row for each of the conditions."""
    parser = argument_parser(__doc__)
    parser.add_argument("--only", nargs="+", choices=CONDITIONS, default=CONDITIONS)
    names = parser.parse_args().only
    say("| conditions | recovery | sent by a peer | last release: recovery | sent by a peer |")
    say("|---|---|---|---|---|")
    for name in names:
        conditions = CONDITIONS[name]
        say(f"| {name} | {measure(conditions)} | {measure(conditions._replace(older_share=1))} |")


if __name__ == "__main__":
    main()
