"""Fixtures for tests of the dashboard: a browser and a mesh of real peers, shared by a file.

tests/interop/conftest.py offers them. Tests share the mesh, so each one undoes its changes.
"""

import json
import shutil
from collections.abc import Iterator
from typing import Any
from urllib.request import Request, urlopen

import pytest
from playwright.sync_api import Browser, Page, expect, sync_playwright
from vendors.eureka_programs import ROOT

from real.command_line import spawn
from real.needed import missing

# In milliseconds; long, because a busy machine renders slowly.
LIMIT = 30_000
expect.set_options(timeout=LIMIT)
_AXE = ROOT / "build" / "interop" / "clients" / "node_modules" / "axe-core" / "axe.min.js"
# The full browser renders its own toolbar for each page, which takes eight times the CPU time.
_CHROMIUM = "chromium-headless-shell"
_QUIET = [
    *(
        f"--disable-{each}"
        for each in ("background-networking", "component-update", "quic", "sync", "default-apps")
    ),
    "--host-resolver-rules=MAP registry.example.com 127.0.0.1",
]


@pytest.fixture(scope="module")
def demo() -> Iterator[str]:
    """Yield the URL of the first dashboard of `gossamer demo --web`."""
    process = spawn("demo", "--web")
    try:
        assert process.stdout is not None
        line = process.stdout.readline()
        yield next(word for word in line.split() if word.startswith("http://")).rstrip("/")
    finally:
        process.terminate()
        process.communicate()


# Not for the session: Playwright keeps an asyncio loop running, which other tests would meet.
@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    """Yield the system's Chromium."""
    if reason := missing(_CHROMIUM):
        pytest.skip(reason)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which(_CHROMIUM), args=_QUIET)
        yield browser
        browser.close()


@pytest.fixture
def page(browser: Browser) -> Iterator[Page]:
    """Yield a page whose console must stay empty; policy violations appear there too."""
    page = browser.new_page(viewport={"width": 1366, "height": 768})
    page.set_default_timeout(LIMIT)
    said: list[str] = []
    page.on("console", lambda message: said.append(message.text))
    page.on("pageerror", lambda error: said.append(str(error)))
    yield page
    page.close()
    assert not said


def send(url: str, method: str, body: object = None) -> Any:
    """Send a request to a peer, as another program would."""
    data = None if body is None else json.dumps(body).encode()
    request = Request(url, data, {"Content-Type": "application/json"}, method=method)
    with urlopen(request) as response:
        return json.loads(response.read() or "null")


def violations(page: Page) -> list[tuple[str, str]]:
    """Return each rule of axe-core that the page breaks, with the first element that does."""
    if page.evaluate("typeof axe") == "undefined":
        page.evaluate(_AXE.read_text())
    found = page.evaluate("axe.run().then(({violations}) => violations)")
    return [(each["id"], each["nodes"][0]["html"]) for each in found]
