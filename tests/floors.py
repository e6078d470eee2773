"""Prints the lowest versions that pyproject.toml allows, as constraints for pip."""

import re
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path

_PROJECT = Path(__file__).parents[1] / "pyproject.toml"
# A requirement with a lowest version. Its name may have extras, which constraints cannot contain.
_FLOOR = re.compile(r"([A-Za-z0-9._-]+)(?:\[[^]]*\])?>=([0-9.]+)")
# Later ones warn about, or have removed, what the lowest Flask uses.
_WERKZEUG = "werkzeug==2.3.7"


def floors() -> Iterator[str]:
    """Yield one constraint for each requirement with a lowest version."""
    project = tomllib.loads(_PROJECT.read_text("utf-8"))["project"]
    groups = [project["dependencies"], *project["optional-dependencies"].values()]
    for requirement in (each for group in groups for each in group):
        if found := _FLOOR.match(requirement):
            yield f"{found[1]}=={found[2]}"


if __name__ == "__main__":
    sys.stdout.writelines(f"{pin}\n" for pin in (*floors(), _WERKZEUG))
