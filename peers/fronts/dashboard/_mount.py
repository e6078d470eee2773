"""Serves the dashboard's files as they are in the package: there is no build step.

The page reads and changes the mesh through /v1/, with the rights of its user. So the files have
no secrets, and need no token.

The files are many and small, and a browser finds a script only after it has read the one before.
So the page is sent with its style sheets as one, and names all its scripts at once.
"""

import posixpath
import re
from functools import cache
from hashlib import sha256
from pathlib import PurePosixPath

from gossamer.peers.model.api import Catalog
from gossamer.peers.system.http import (
    Contract,
    Headers,
    HttpError,
    Remedies,
    Request,
    Response,
    Route,
    json_response,
    on_condition,
)
from gossamer.peers.system.process import installation

_TYPES = {
    ".css": b"text/css; charset=utf-8",
    ".html": b"text/html; charset=utf-8",
    ".js": b"text/javascript; charset=utf-8",
    ".svg": b"image/svg+xml",
}
# The page loads everything from the peer itself, and no other site may embed it.
_POLICY = (
    b"default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self';"
    b" base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)
_GUARDS: Headers = (
    (b"Content-Security-Policy", _POLICY),
    (b"Referrer-Policy", b"no-referrer"),
    (b"X-Content-Type-Options", b"nosniff"),
)

_SHEET = re.compile(r' *<link rel="stylesheet" href="dashboard/([^"]+)" />\n')
_IMPORT = re.compile(r'^(?:import|export|}).* from "(\.[^"]+)";$', re.MULTILINE)


class DashboardMount:
    """The page at `/`, and its files under `/dashboard/`."""

    name = "dashboard"
    prefixes = ("/", "/dashboard")
    skips_empty = False
    remedies = Remedies(unknown_path="the dashboard is at /, and /v1/openapi.json lists the rest")

    def __init__(self, *, has_demo: bool = False) -> None:
        """`has_demo`: show the buttons of the demonstration, which another mount serves."""
        self._has_demo = has_demo

    def routes(self, catalog: Catalog) -> list[Route]:
        """Return the routes."""
        page = Contract(answer=str, content_type="text/html")
        file = Contract(answer=str, content_type="*/*", refusals={404: "There is no such file."})
        return [
            Route("GET", "/", on_condition(self._page), page, is_open=True),
            Route("GET", "/dashboard/{file...}", on_condition(self._file), file, is_open=True),
        ]

    def refuse(self, error: HttpError) -> Response:
        """Return an error in the shape of the native interface."""
        return json_response({"error": str(error), "field": error.field}, error.status)

    def _page(self, request: Request) -> Response:
        """Return the dashboard."""
        page = _respond("index.html")
        if self._has_demo:
            page.body = page.body.replace(b"<body>", b"<body data-demo>")
        return page

    def _file(self, request: Request) -> Response:
        """Return a file of the dashboard."""
        return _respond(request.parameters["file"])


def _respond(name: str) -> Response:
    found = _files().get(name)
    if found is None:
        raise HttpError(404, "The dashboard has no such file; it is at /.")
    content, kind, tag = found
    # Browsers check each time for changes, so that they never mix files of two versions.
    headers: Headers = (*_GUARDS, (b"Cache-Control", b"no-cache"), (b"ETag", tag))
    return Response(200, content, kind, headers)


@cache
def _files() -> dict[str, tuple[bytes, bytes, bytes]]:
    """Return each file by its path, with its type and its tag."""
    from importlib.resources import files

    installation.require("the dashboard")
    found = {}
    root = files(__package__) / "pages"
    waiting = [("", root)]
    while waiting:
        path, folder = waiting.pop()
        for each in folder.iterdir():
            name = f"{path}{each.name}"
            if each.is_dir():
                waiting.append((f"{name}/", each))
            elif PurePosixPath(name).suffix in _TYPES:
                found[name] = each.read_bytes()
    return {
        name: (
            content,
            _TYPES[PurePosixPath(name).suffix],
            b'"%b"' % sha256(content).hexdigest()[:16].encode(),
        )
        for name, content in (found | _quick_page(found)).items()
    }


def _quick_page(found: dict[str, bytes]) -> dict[str, bytes]:
    """Return the page, which loads the first screen in one round, and its one style sheet."""
    page = found["index.html"].decode()
    scripts = ["main.js"]
    for script in scripts:  # grows meanwhile
        for path in _IMPORT.findall(found[script].decode()):
            name = posixpath.normpath(posixpath.join(posixpath.dirname(script), path))
            if name not in scripts:
                scripts.append(name)
    links = ['<link rel="stylesheet" href="dashboard/all.css" />']
    links += [f'<link rel="modulepreload" href="dashboard/{name}" />' for name in scripts[1:]]
    return {
        "index.html": _SHEET.sub("", page).replace("</head>", "".join(links) + "</head>").encode(),
        "all.css": b"\n".join(found[name] for name in _SHEET.findall(page)),
    }
