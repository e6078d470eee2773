"""The faults, the services and the checker of chaos on a virtual clock.

__main__   the options, and the loop over seeds
plan       what a seed chooses, and how a failing plan is shrunk
run        one run of a plan, with its faults and its trace
site       hosts with peers of this version or of a release
clients    services, operators and writers of keys
ballast    hundreds of bystanders, and the forced backlog
clock_faults  paused machines, and clocks that are set
"""

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[2] / "support"))
