"""Gives the command line prepared documents in place of a peer's answers, without a socket."""

from copy import deepcopy
from datetime import datetime
from typing import Any

import pytest

from gossamer.cli.common.client import PeerClient
from gossamer.peers.inputs.routes import RequestLine

_NOW = datetime.fromisoformat("2026-01-31T12:00:00Z").timestamp()


def canned_peer(monkeypatch: pytest.MonkeyPatch, answers: dict[str, Any]) -> dict[str, Any]:
    """Answer each path, with or without its query, by a document or an error; return `answers`.

    The peer's clock stands at noon of 2026-01-31.
    """

    def ask(_client: PeerClient, line: RequestLine, *_: object, **__: object) -> Any:
        found = answers[line.target if line.target in answers else line.path]
        if isinstance(found, Exception):
            raise found
        return deepcopy(found)

    monkeypatch.setattr(PeerClient, "ask", ask)
    monkeypatch.setattr(PeerClient, "now", lambda _: _NOW)
    return answers
