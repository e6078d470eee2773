"""Tables in a pipe."""

import pytest

from gossamer.cli.common.output import Column, show


def test_a_very_long_cell_does_not_widen_the_other_lines(
    capsys: pytest.CaptureFixture[str],
) -> None:
    columns = [Column("SERVICE", lambda row: row["name"]), Column("UP", lambda _: "1")]
    show(columns, [{"name": "n" * 512}, {"name": "web"}])
    assert capsys.readouterr().out.splitlines() == ["SERVICE  UP", "n" * 512 + "  1", "web      1"]
