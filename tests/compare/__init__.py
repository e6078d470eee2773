"""Shows what callers get differently in two commits: `make compare`.

Nothing here says which commit is right, so it finds no fault that both have.

__main__           the options
players            one process for each commit, which runs these files with that commit's source
story_generator    the steps that a seed chooses
story_facts        what callers get in one run of a story
story_differences  confirms, shrinks and groups the differences of stories
world_generator    the servers, load and faults that a seed chooses
world_calls        the failed calls in one run of a world
world_differences  compares them by family
"""

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1] / "support"))
