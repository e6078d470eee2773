"""A fake Nacos server: it repeats answers of real ones, which `tests/interop/nacos` has."""

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from typing import Any
from urllib.parse import parse_qs, urlsplit

_TRANSCRIPTS = Path(__file__).parents[2] / "interop" / "nacos"
# The lines of each server: a transcript, and the times in it.
_LINES = {
    "2.5.1": {"http-2.5.1": (1.52, 3.0, 18.5), "http-python-0.1.17": (43.73, 46.68)},
    # Its transcript leaves out what it answers as 2.5.1 does, such as the list of no instances.
    "3.0.3": {"http-3.0.3": (4.01, 19.61, 37.69), "http-2.5.1": (3.05,)},
    "2.5.1 at a threshold": {"http-2.5.1": (26.57, 26.58)},
    "3.0.3 with accounts": {"login-3.0.3": (19.71, 1.33, 19.12), "http-3.0.3": (38.19,)},
}
TOKEN = "one.two.three"


def _read(server: str) -> list[dict[str, Any]]:
    """Return the lines of a server, in the order of `_LINES`."""
    found = []
    for name, times in _LINES[server].items():
        text = (_TRANSCRIPTS / f"{name}.jsonl").read_text().replace("<token>", TOKEN)
        lines = {each.get("t"): each for each in map(json.loads, text.splitlines())}
        found += [lines[time] for time in times]
    return found


def _subject(query: str) -> dict[str, str]:
    """Return what a request is about, without the page and the namespace."""
    given = {name: values[0] for name, values in parse_qs(query).items()}
    found = {name: given[name] for name in ("dataId", "search", "healthyOnly") if given.get(name)}
    service, group = given.get("serviceName"), given.get("groupName")
    if service is not None:
        found["service"] = service if "@@" in service else f"{group or 'DEFAULT_GROUP'}@@{service}"
    elif group is not None:
        found["group"] = group
    return found


def _find(
    lines: list[dict[str, Any]], method: str, target: str, form: str, token: str | None
) -> tuple[int, str]:
    """Return the status and the text of the first line that fits a request."""
    url = urlsplit(target)
    subject = _subject(url.query)
    for each in lines:
        known = urlsplit(each["http"].partition(" ")[2])
        answer = each.get("json", each.get("text"))
        is_empty = isinstance(answer, dict) and answer.get("hosts") == []  # for any service
        if (
            (each["http"].partition(" ")[0], known.path) == (method, url.path)
            and (is_empty or _subject(known.query) == subject)
            and each.get("headers", {}).get("Authorization", token) == token
            and each.get("form", form) == form
        ):
            if is_empty:
                answer = {**answer, "name": subject["service"]}
            return each["status"], answer if isinstance(answer, str) else json.dumps(answer)
    return 404, '{"status":404,"error":"Not Found"}'


@contextmanager
def recorded_nacos(
    server: str,
    renamed: dict[str, str] | None = None,
    first: Callable[[str, str, str | None], tuple[int, Any] | None] = lambda *_: None,
) -> Iterator[str]:
    """Serve on loopback until the block ends; return HOST:PORT.

    `renamed` has texts of the answers, and what stands in their place. `first` gets the target, the
    form and the token of each request, and may answer it with a status and a text or a document.
    """
    lines = _read(server)

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self._answer("GET")

        def do_POST(self) -> None:
            self._answer("POST")

        def _answer(self, method: str) -> None:
            form = self.rfile.read(int(self.headers["Content-Length"] or 0)).decode()
            token = self.headers["Authorization"]
            status, said = first(self.path, form, token) or _find(
                lines, method, self.path, form, token
            )
            text = said if isinstance(said, str) else json.dumps(said)
            for before, after in (renamed or {}).items():
                text = text.replace(before, after)
            body = text.encode()
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *arguments: Any) -> None:
            pass  # keep the tests' output clean

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as running:
        thread = Thread(target=running.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        try:
            yield f"127.0.0.1:{running.server_address[1]}"
        finally:
            running.shutdown()
            thread.join()
