"""Runs the tests of the latest release's public behavior against this code.

Names and fields can all stay while a program breaks. So that release's own tests, manual and
examples are unpacked from the git history, with today's source in place of the release's.
`releases.toml` selects the tests, and lists those that must fail; `earlier_tests.py` applies it.
"""

import argparse
import io
import os
import re
import shutil
import subprocess
import sys
import tarfile
import tomllib
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
SOURCE = ("src", "gossip", "peers", "cli", "simulations")
# A test may wait forever for a private callback that has changed.
END_IF_HANGING = ("-o", "faulthandler_timeout=600", "-o", "faulthandler_exit_on_timeout=true")


def prepare(release, tree):
    """Make a checkout of a release, with today's source."""
    shutil.rmtree(tree, ignore_errors=True)
    command = ["git", "-C", ROOT, "archive", release, ".", *(f":!{name}" for name in SOURCE)]
    archive = subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout
    with tarfile.open(fileobj=io.BytesIO(archive)) as files:
        files.extraction_filter = getattr(tarfile, "data_filter", None)
        files.extractall(tree)
    for name in SOURCE:
        shutil.copytree(ROOT / name, tree / name, symlinks=True)


def amend(tree, amendments):
    for amendment in amendments:
        path = tree / amendment["file"]
        text, count = re.subn(amendment["old"], amendment["new"], path.read_text())
        if not count:
            sys.exit(f"{path} has no match for {amendment['old']}")
        path.write_text(text)


def run(release, table, paths, options):
    """Return whether the tests of a release pass; `paths` are in its tree."""
    tree = ROOT / "build" / "behavior" / release
    prepare(release, tree)
    amend(tree, table.get("amended", ()))
    environment = {
        **os.environ,
        "CI": "true",  # the same examples in each run, and no campaigns
        "PYTHONPATH": os.pathsep.join([str(tree / "src"), str(HERE)]),
    }
    command = [sys.executable, "-m", "pytest", "-p", "earlier_tests"]
    command += ["--continue-on-collection-errors", *END_IF_HANGING, *options]
    command += paths or table["tests"]
    sys.stderr.write(f"The tests of {release}, in {tree}:\n")
    return subprocess.run(command, cwd=tree, env=environment, check=False).returncode == 0


def main():
    [(release, table)] = tomllib.loads((HERE / "releases.toml").read_text()).items()
    parser = argparse.ArgumentParser(
        prog="python -m tests.promises.behavior",
        description=__doc__,
        epilog="Other options go to pytest.",
        allow_abbrev=False,
    )
    parser.add_argument("--only", nargs="+", metavar="PATH", help="only these tests of its tree")
    given, options = parser.parse_known_args()
    return 0 if run(release, table, given.only, options) else 1


if __name__ == "__main__":
    sys.exit(main())
