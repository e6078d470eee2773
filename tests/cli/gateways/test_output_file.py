"""After any history of failed checks and reloads, a rollback restores what the program runs."""

from contextlib import suppress
from itertools import product

import pytest

from gossamer.cli.gateways import _output_file
from gossamer.cli.gateways._output_file import CommandFailed, OutputFile


@pytest.mark.long
@pytest.mark.parametrize("failures", list(product(["none", "check", "reload"], repeat=3)), ids=str)
async def test_a_refused_text_gives_way_to_the_last_loaded_one(failures, tmp_path, monkeypatch):
    path = tmp_path / "gateway.conf"
    loaded = None

    async def run(command):
        nonlocal loaded
        if command == failure:
            raise CommandFailed(command)
        if command == "reload":
            loaded = path.read_text()

    monkeypatch.setattr(_output_file, "_run", run)
    for version, failure in enumerate(failures):
        text = f"version {version}"
        with suppress(CommandFailed):
            await OutputFile(path, check="check", reload="reload").bring(text)
        on_disk = path.read_text() if path.exists() else None
        assert on_disk == (loaded if failure == "check" else text)
        assert (loaded == text) == (failure == "none")
