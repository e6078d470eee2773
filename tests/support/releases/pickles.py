r"""Writes a pickle of the errors and values of a released version, with what they contain.

VERSION/.venv/bin/python tests/support/releases/pickles.py VERSION \
    > tests/promises/stored/NAME.pickle
"""

import pickle
import runpy
import sys
from collections.abc import Iterator, Mapping
from dataclasses import fields, is_dataclass
from enum import Enum
from pathlib import Path
from random import Random
from typing import Any


def contents(value: Any) -> Any:
    """Return what a value contains, in built-in types; attributes become the keys of a dict."""
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, Random):
        return hash(value.getstate()[1])
    if isinstance(value, Mapping):
        return [[contents(key), contents(each)] for key, each in value.items()]
    if type(value) in (list, tuple):
        return [contents(each) for each in value]
    if type(value).__module__.partition(".")[0] != "gossamer":
        return value
    if is_dataclass(value):
        names = [each.name for each in fields(value)]
        names += value.__match_args__  # with `Override.tail`, which is no field
    else:
        names = [name for kind in type(value).__mro__ for name in vars(kind).get("__slots__", ())]
        names += getattr(value, "__dict__", ())
    found = {name: contents(getattr(value, name)) for name in names}
    if isinstance(value, tuple):
        found["(items)"] = contents(list(value))
        found["(named)"] = hasattr(value, "_fields")
    if isinstance(value, Exception):
        found["(text)"] = str(value)
    return found


def _values(checkout: Path) -> Iterator[object]:
    import gossamer
    from gossamer.simulations import load_scenario, simulate

    tests = runpy.run_path(str(checkout / "tests" / "promises" / "test_copies.py"))
    config = gossamer.PeerConfig(name="a", bind="127.0.0.1:0", protocol={"probe_interval": 2.0})
    with gossamer.run_in_thread(config) as peer:
        peer.joined(timeout=60)
        answers = list(tests["_answers"](peer))
    yield from (config, *answers, *tests["_given"](), *map(tests["_make"], tests["_ERRORS"]))
    in_turn = gossamer.RoundRobin()
    in_turn(answers[0])
    yield from (in_turn, gossamer.WeightedRandom(Random(1)), gossamer.CommandCheck(["true"]))
    scenario = load_scenario(Path(__file__).parents[2] / "promises" / "stored" / "calls.toml")
    yield from (load_scenario("zone-loss"), scenario, simulate(scenario))


if __name__ == "__main__":
    rows = [
        (type(each).__name__, pickle.dumps(each), contents(each))
        for each in _values(Path(sys.argv[1]))
    ]
    pickle.dump(rows, sys.stdout.buffer)
