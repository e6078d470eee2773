"""The file `runs.csv`: one flat row for each run of a sweep, for pandas, R or a spreadsheet."""

import csv
from io import StringIO
from typing import Final

from gossamer.simulations.scenario import Value

from ._headings import HEADINGS
from ._plan import as_text
from ._run import Result
from ._table import Measure, SweepTable

_SUFFIXES: Final = {"": "", "%": "_pct", "s": "_s", "ms": "_ms", "/s": "_per_s", "B/s": "_per_s"}
_FORMULA_STARTS: Final = ("=", "+", "-", "@")
# Scripts may count columns, so all measures but the first ones follow the remarks.
_MEASURES_BEFORE_REMARKS: Final = 21


def runs_csv(table: SweepTable) -> str:
    """Return the text of the file; a cell is empty if its run did not measure that."""
    plan = table.plan
    names = _in_order(list(map(_column, HEADINGS)), ["lower_bounds", "error", "extrapolated"])
    columns = ["seed", "model", *names]
    varied = [f"varied_{name}" if name in columns else name for name in plan.varied]
    errors = {failure.run.fingerprint: failure.why for failure in table.failures}
    text = StringIO()
    writer = csv.writer(text, lineterminator="\n")
    writer.writerow([*map(_cell, varied), *columns])
    for run in plan.runs:
        values = plan.combinations[run.combination]
        result = table.results.get(run.fingerprint)
        if result is None and run.fingerprint not in errors:
            continue  # the sweep was interrupted before this run
        writer.writerow(
            [
                *(_cell(values[name]) for name in plan.varied),
                run.scenario.seed,
                run.model,
                *_cells(result, errors.get(run.fingerprint, "")),
            ]
        )
    return text.getvalue()


def _cell(value: Value) -> str:
    """Return a value, after an apostrophe if a spreadsheet would run it as a formula."""
    if isinstance(value, str) and value.lstrip().startswith(_FORMULA_STARTS):
        return f"'{value}"
    return as_text(value)


def _column(measure: Measure) -> str:
    return "_".join(HEADINGS[measure]).replace(" ", "_") + _SUFFIXES[measure.unit]


def _in_order(measures: list[str], remarks: list[str]) -> list[str]:
    return measures[:_MEASURES_BEFORE_REMARKS] + remarks + measures[_MEASURES_BEFORE_REMARKS:]


def _cells(result: Result | None, error: str) -> list[str]:
    if result is None:
        return _in_order([""] * len(HEADINGS), ["", _cell(error), ""])
    cells = []
    for measure in HEADINGS:
        value = measure.value(result)
        cells.append("" if value is None else f"{value * measure.factor:.9g}")
    bounds = [_column(measure) for measure in HEADINGS if measure.is_censored(result)]
    return _in_order(cells, [" ".join(bounds), "", "; ".join(result.get("extrapolated", ()))])
