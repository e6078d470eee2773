"""Take the pictures of the dashboard and the replay that the README and the manual show.

    python -m benchmarks pictures                 # writes them into docs/ (two minutes)
    python -m benchmarks pictures --all FOLDER    # every view, into FOLDER (ten minutes)
    python -m benchmarks pictures --replay        # only those of the simulator's replay

It starts `gossamer demo --web`, and looks at it in a real browser. It needs the
package `playwright`, and `chromium-headless-shell` on the PATH (or `playwright install chromium`).

`--all` takes each view in light and dark, on a desktop and a phone: with 3 services, with 500
services and 10,000 instances, and in a partition. FOLDER/index.html shows them side by side, and
with `--consul PROGRAM` also Consul's UI with the same instances.
"""

import json
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Literal
from urllib.request import Request, urlopen

from playwright.sync_api import Browser, ViewportSize, sync_playwright

from benchmarks.support.checkouts import ROOT
from benchmarks.support.options import argument_parser

Theme = Literal["light", "dark"]

DOCS = ROOT / "docs"
GOSSAMER = str(Path(sys.executable).with_name("gossamer"))
THEMES: tuple[Theme, ...] = ("light", "dark")
SCREENS: dict[str, ViewportSize] = {
    "desktop": {"width": 1366, "height": 768},
    "phone": {"width": 390, "height": 844},
}
SCENES = {
    "3-services": ["--services", "3", "--hosts", "3"],
    "500-services": ["--services", "500", "--instances", "10000"],
    "partition": [],
}
VIEWS = {
    "overview": "",
    "mesh": "mesh",
    "services": "services",
    "service": "services/orders",
    "instances": "instances",
    "members": "members",
    "member": "members/cadiz",
    "events": "events",
    "keys": "keys",
}
CONSUL_VIEWS = {
    "services": "services",
    "service": "services/orders",
    "members": "nodes",
    "member": "nodes/cadiz",
}
ZONE = "eu-south"
# Seconds.
PATIENCE = 180


def main() -> None:
    """Take the pictures that the command line asks for."""
    parser = argument_parser(__doc__)
    parser.add_argument("--all", type=Path, metavar="FOLDER", help="take every view")
    parser.add_argument("--replay", action="store_true", help="take only the replay")
    parser.add_argument("--scene", choices=SCENES, action="append", help="with --all: only this")
    parser.add_argument("--consul", metavar="PROGRAM", help="with --all: also Consul's UI")
    parser.add_argument(
        "--wait", type=float, default=60, metavar="SECONDS", help="for the charts to fill"
    )
    options = parser.parse_args()
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(
            executable_path=shutil.which("chromium-headless-shell")
        )
        if options.all is None:
            take_replay(browser)
            if not options.replay:
                take_for_docs(browser, options.wait)
            return
        options.all.mkdir(parents=True, exist_ok=True)
        for scene in options.scene or SCENES:
            take_scene(browser, scene, options.all, options.wait, options.consul)
        write_index(options.all)


def take_for_docs(browser: Browser, wait: float) -> None:
    """Write the pictures of the README and the manual."""
    with demo([]) as url:
        ask(f"{url}demo/deploy/checkout", "POST")
        time.sleep(wait)
        take(browser, f"{url}#/", {DOCS / "dashboard.png": "services/checkout"})
        partition(url)
        take(browser, f"{url}#/", {DOCS / "partition.png": ""})
        take(browser, f"{url}#/", {DOCS / "dashboard-dark.png": "mesh"}, "dark")


def take_replay(browser: Browser) -> None:
    """Write the pictures of the replay of `partition`, as the first peer sees it."""
    pictures: list[tuple[str, Theme, str]] = [
        ("replay.png", "light", "20.3"),
        ("replay-dark.png", "dark", "13.2"),
    ]
    with TemporaryDirectory() as folder:
        command = [GOSSAMER, "simulate", "partition", "--no-advise", "--out", folder]
        subprocess.run(command, check=True, capture_output=True)
        for name, theme, second in pictures:
            with browser.new_page(
                viewport={"width": 1280, "height": 836},
                color_scheme=theme,
                device_scale_factor=1.5,
                reduced_motion="reduce",
            ) as page:
                page.goto(Path(folder, "replay.html").as_uri())
                page.get_by_role("slider", name="Time").fill(second)
                page.get_by_label("View").select_option(label="p0")
                page.locator("h1").click()  # removes the focus ring
                page.screenshot(path=DOCS / name)
                sys.stdout.write(f"{DOCS / name}\n")


def take_scene(browser: Browser, scene: str, folder: Path, wait: float, consul: str | None) -> None:
    """Write the pictures of all views of one scene."""
    with demo(SCENES[scene]) as url:
        time.sleep(wait)
        if scene == "partition":
            partition(url)
        for screen, theme in product(SCREENS, THEMES):
            files = {folder / f"{scene}_{view}_{screen}-{theme}.png": VIEWS[view] for view in VIEWS}
            take(browser, f"{url}#/", files, theme, screen)
        instances = all_instances(url) if consul else []
    if consul and scene != "partition":  # one agent cannot show one
        with consul_agent(consul, instances) as url:
            for screen, (view, path) in product(SCREENS, CONSUL_VIEWS.items()):
                file = folder / f"{scene}_{view}_{screen}-consul.png"
                take(browser, f"{url}ui/dc1/", {file: path}, screen=screen)


def take(
    browser: Browser,
    url: str,
    files: dict[Path, str],
    theme: Theme = "light",
    screen: str = "desktop",
) -> None:
    """Write the picture of each view below `url` into its file."""
    with browser.new_page(
        viewport=SCREENS[screen],
        color_scheme=theme,
        device_scale_factor=1.5,
        reduced_motion="reduce",
    ) as page:
        errors: list[str] = []
        page.on("pageerror", lambda error: errors.append(error.message))
        # Streams and blocking queries never end, so Playwright's own "networkidle" never comes.
        loading: set[object] = set()
        page.on(
            "request", lambda request: loading.add(request) if "index=" not in request.url else None
        )
        page.on("response", lambda response: loading.discard(response.request))
        for file, view in files.items():
            page.goto(url + view)
            until(lambda: page.locator("main h1, main h2").count() or errors)
            for _ in range(20):
                page.wait_for_timeout(500)
                if not loading:
                    break
            if errors:
                sys.exit(f"{page.url} is broken: {errors[0]}")
            page.screenshot(path=file, animations="disabled")
            sys.stdout.write(f"{file}\n")


def write_index(folder: Path) -> None:
    """Write a page with a row of pictures for each scene and view."""
    rows: dict[str, str] = {}
    for file in sorted(folder.glob("*_*_*.png")):
        title = file.name.rpartition("_")[0].replace("_", ": ")
        picture = f'<a href="{file.name}"><img src="{file.name}" alt="{file.stem}" height=384></a> '
        rows[title] = rows.get(title, "") + picture
    body = "".join(f"<h2>{title}</h2>\n{row}\n" for title, row in rows.items())
    (folder / "index.html").write_text(f"<!doctype html><title>The dashboard</title>\n{body}")


@contextmanager
def demo(arguments: list[str]) -> Iterator[str]:
    """Run the demo, and yield the address of its first dashboard."""
    command = [GOSSAMER, "demo", "--web", *arguments]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            words = process.stdout.readline().split()
            yield next((word for word in words if word.startswith("http://")), "") or sys.exit(
                "The demo did not start."
            )
        finally:
            process.terminate()


def partition(url: str) -> None:
    """Cut off a zone, and return when the peer has given up on all its members."""
    ask(f"{url}demo/cut/{ZONE}", "POST")
    until(
        lambda: all(
            (each["status"] == "dead") == (each["zone"] == ZONE)
            for each in ask(f"{url}v1/members")["members"]
        )
    )
    time.sleep(12)  # the charts get a sample every ten seconds


def all_instances(url: str) -> list[dict[str, Any]]:
    """Return the instances of the default namespace."""
    names = [each["name"] for each in ask(f"{url}v1/services")["services"]]
    return [each for name in names for each in ask(f"{url}v1/services/{name}?all")["instances"]]


@contextmanager
def consul_agent(program: str, instances: list[dict[str, Any]]) -> Iterator[str]:
    """Run Consul on loopback with these instances in its catalog, and yield its address."""
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(4)]
        http, server, lan, wan = (each.getsockname()[1] for each in sockets)
    ports = f"http={http} server={server} serf_lan={lan} serf_wan={wan} dns=-1 grpc=-1"
    settings = f"disable_update_check=true ports {{ {ports} }}"
    url = f"http://127.0.0.1:{http}/"
    command = [program, "agent", "-dev", "-log-level=err", "-hcl", settings]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
        try:
            until(lambda: ask(f"{url}v1/status/leader"))
            for each in instances:
                service = {"ID": each["id"], "Service": each["service"], "Port": each["port"]}
                status = "passing" if each["status"] == "UP" else "critical"
                entry = {
                    "Node": each["owner"],
                    "Address": each["address"],
                    "Service": {**service, "Tags": each["tags"], "Meta": each["metadata"]},
                    "Check": {"Name": each["id"], "ServiceID": each["id"], "Status": status},
                }
                ask(f"{url}v1/catalog/register", "PUT", entry)
            yield url
        finally:
            process.terminate()


def until(true: Callable[[], object]) -> None:
    """Return when `true()`; a server that does not listen yet counts as false."""
    ends_at = time.monotonic() + PATIENCE
    while time.monotonic() < ends_at:
        with suppress(OSError):
            if true():
                return
        time.sleep(0.5)
    sys.exit(f"Nothing happened for {PATIENCE} s; try a machine that is less busy.")


def ask(url: str, method: str = "GET", body: object = None) -> Any:
    """Return the JSON of an answer."""
    data = None if body is None else json.dumps(body).encode()
    with urlopen(Request(url, data, method=method), timeout=PATIENCE) as response:
        return json.load(response)


if __name__ == "__main__":
    main()
