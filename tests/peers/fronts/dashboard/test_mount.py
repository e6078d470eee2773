"""The files of the dashboard, as a browser receives them."""

import hashlib
import re
import tomllib
from pathlib import Path

import pytest
from trio.testing import MockClock
from virtual.http_wire import Wire

from gossamer.peers.fronts import dashboard

PAGES = Path(dashboard.__file__).parent / "pages"


async def test_the_page_is_at_the_root(wire: Wire, autojump_clock: MockClock) -> None:
    """The page may load no files from other sites, and other sites may not embed it."""
    reply = await wire.get("/")
    assert reply.status == 200
    assert reply.headers["content-type"] == "text/html; charset=utf-8"
    policy = reply.headers["content-security-policy"]
    assert "default-src 'none'" in policy
    assert "frame-ancestors 'none'" in policy
    assert "unsafe" not in policy


async def test_every_file_is_served_as_what_it_is(wire: Wire, autojump_clock: MockClock) -> None:
    """Browsers run scripts and styles only with the right content type."""
    types = {".js": "text/javascript", ".css": "text/css", ".svg": "image/svg+xml"}
    served = [each for each in PAGES.rglob("*") if each.suffix in types]
    assert len(served) > 8
    for file in served:
        reply = await wire.get(f"/dashboard/{file.relative_to(PAGES).as_posix()}")
        assert reply.body == file.read_bytes()
        assert reply.headers["content-type"].startswith(types[file.suffix])


async def test_the_page_names_its_first_files_at_once(
    wire: Wire, autojump_clock: MockClock
) -> None:
    """All our style sheets come as one, and the page names the scripts of the first screen."""
    page = (await wire.get("/")).body.decode()
    assert page.count('rel="stylesheet"') == 1
    sheets = (await wire.get("/dashboard/all.css")).body
    ours = [each for each in PAGES.rglob("*") if each.parent.name != "vendor"]
    assert not [each for each in ours if each.suffix == ".css" and each.read_bytes() not in sheets]
    named = set(re.findall(r'"dashboard/([^"]+)"', page))
    assert {"views/overview.js", "views/mesh_layout.js"} <= named
    assert "views/keys.js" not in named


def test_scripts_import_only_what_is_exported() -> None:
    """One wrong name leaves the whole page blank, and no build step would notice it."""
    ours = {each: each.read_text() for each in PAGES.resolve().rglob("*.js")}
    wanted = [
        (script.name, name, (script.parent / path).resolve())
        for script, text in ours.items()
        for names, path in re.findall(r'(?m)^(?:im|ex)port \{([^}]*)\} from "(.*)";', text)
        for name in re.findall(r"(?:^|,)\s*(\w+)", names)
        if "vendor" not in path
    ]
    assert len(wanted) > 50
    export = r"^export (?:\{ |(?:async )?[\w*]+ )%s\b"
    assert not [
        each for each in wanted if not re.search(export % each[1], ours[each[2]], re.MULTILINE)
    ]


async def test_a_file_that_did_not_change_is_not_sent_again(
    wire: Wire, autojump_clock: MockClock
) -> None:
    """The browser asks each time, so that it never mixes the files of two versions."""
    first = await wire.get("/dashboard/main.js")
    assert first.headers["cache-control"] == "no-cache"
    again = await wire.get("/dashboard/main.js", **{"If-None-Match": first.headers["etag"]})
    assert (again.status, again.body) == (304, b"")
    assert (await wire.get("/dashboard/style.css")).status == 200


@pytest.mark.parametrize("path", ["/dashboard/none.js", "/dashboard/../_mount.py", "/none"])
async def test_there_is_nothing_else(path: str, wire: Wire, autojump_clock: MockClock) -> None:
    """Only the dashboard's own files are served, and `..` does not lead to others."""
    reply = await wire.get(path)
    assert reply.status == 404
    assert "/" in reply.json["error"]


def test_what_others_wrote_is_listed_with_its_hash() -> None:
    """Each vendored file is the released one, and has its licence beside it."""
    listed = tomllib.loads((PAGES / "vendor" / "vendor.toml").read_text())
    for name, about in listed.items():
        content = (PAGES / "vendor" / name).read_bytes()
        assert hashlib.sha256(content).hexdigest() == about["sha256"]
        for licence in about["licences"]:
            assert (PAGES / "vendor" / licence).is_file()
    files = {each.name for each in (PAGES / "vendor").iterdir() if each.suffix in {".js", ".css"}}
    assert files == listed.keys()
