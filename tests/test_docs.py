"""The commands, programs and links of the documentation work."""

import ast
import os
import re
import shlex
import subprocess
import sys
import tomllib
from pathlib import Path

import click
import pytest
import simulator_samples
from manual import code_blocks, known_differences, manual_page, manual_pages
from real.command_line import gossamer
from real.http_services import http_services
from real.needed import outside_ci
from real.processes import peers_in

from gossamer import PeerConfig, run_in_thread
from gossamer.cli import main
from gossamer.peers import format_address

_ROOT = Path(__file__).resolve().parents[1]
_PAGES = [_ROOT / "README.md", *manual_pages(), *sorted(_ROOT.glob("benchmarks/results/*.md"))]
_CONTRIBUTOR_PAGES = [
    _ROOT / f"{name}.md"
    for name in ("CONTRIBUTING", "RELEASING", "SECURITY", "tests/README", "benchmarks/README")
]


def _commands() -> list[str]:
    return [
        line.split("    #")[0].strip().removesuffix(" &")
        for page in _PAGES
        for block in code_blocks(page, "")
        for line in block.removeprefix("$ ").replace("\n$ ", "\n").replace("\\\n", "").splitlines()
        if line.startswith("gossamer ") and not line.endswith("{")  # a zone in CoreDNS
    ]


def test_there_are_commands_to_check() -> None:
    """Without any commands, for example after a change of the format, the next test is empty."""
    assert len(_commands()) >= 5


@pytest.mark.long
@pytest.mark.parametrize("line", _commands())
def test_commands_in_the_pages_are_accepted(line: str) -> None:
    """Each command line in the pages names an existing command and existing options."""
    name, *words = shlex.split(line)[1:]
    assert isinstance(main, click.Group)
    command = main.get_command(click.Context(main), name)
    assert command is not None
    command.make_context(name, words)


def test_commands_in_sentences_exist() -> None:
    """Commands inside sentences may lack arguments, but the command and its options must exist."""
    context = click.Context(main)
    found = [
        (page.name, line)
        for page in [*_PAGES, _ROOT / "CHANGELOG.md"]
        for line in re.findall(r"`gossamer ([a-z][^`\n]*)`", page.read_text())
    ]
    assert len(found) >= 50
    for page, line in found:
        command: click.Command | None = main
        words = line.partition(" -- ")[0].split()
        while isinstance(command, click.Group) and words and words != ["--help"]:
            # `simulate` takes any other word as a scenario.
            known = command.get_command(context, words.pop(0))
            command = known or command.get_command(context, "SCENARIO")
        assert command is not None, f"{page}: {line}"
        options = {name for each in command.get_params(context) for name in each.opts}
        given = {word.partition("=")[0] for word in words if word.startswith("--")}
        assert given <= options, f"{page}: {line}"


@pytest.mark.parametrize("page", _PAGES, ids=lambda page: page.name)
def test_programs_and_settings_in_the_pages_can_be_read(page: Path) -> None:
    """Every Python and TOML block in the pages can be parsed."""
    for block in code_blocks(page, "python"):
        indented = "".join(f"    {line}" for line in block.splitlines(keepends=True))
        compile(f"async def example():\n{indented}", str(page), "exec")
    for block in code_blocks(page, "toml"):
        tomllib.loads(block)


@pytest.mark.long
@pytest.mark.parametrize("page", ["first-rehearsal.md", "scenarios.md", "simulate.md"])
def test_scenarios_in_the_pages_print_the_output_that_follows(
    page: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """When the simulator's words or results change, correct the pages."""
    text = manual_page(page)
    [example] = [block for block in code_blocks(text, "") if "$ gossamer simulate ./" in block]
    command, *shown = example.splitlines()
    _, *words = shlex.split(command.removeprefix("$ "))
    monkeypatch.chdir(tmp_path)
    Path(words[-1]).write_text(code_blocks(text, "toml")[0])

    ran = gossamer(*words)

    printed = (ran.out + ran.err).splitlines()
    if shown[-1] == "…":
        assert not ran.err
        printed[len(shown) - 1 :] = ["…"]
    # Bars, small figures, routes and what advice leaves move with each change of the protocol.
    noise = re.compile(
        r"[·▁-█]|(?<!for )\b\d[\d.,]*( m?s\b)?|(?<= in dublin: ).*|(?<= on p0: ).*"
        r"|(?<=^slowest ).*;"
    )
    assert [noise.sub("", line) for line in printed] == [noise.sub("", line) for line in shown]
    assert ran.code == (1 if ran.err else 0)


@outside_ci
@pytest.mark.long
@pytest.mark.parametrize("page", simulator_samples.PAGES, ids=lambda page: page.name)
def test_the_simulator_samples_have_the_current_figures(page: Path) -> None:
    """Before a release, run `make samples`."""
    assert simulator_samples.with_current_output(page) == page.read_text()


@pytest.mark.parametrize("page", ["dns.md", "deploy.md"])
def test_settings_in_the_pages_are_accepted(page: str, tmp_path: Path) -> None:
    """A peer accepts the settings file that the page shows."""
    (block,) = (
        text for text in code_blocks(manual_page(page), "toml") if "[[service]]" not in text
    )
    (tmp_path / "peer.toml").write_text(block)
    assert PeerConfig.from_toml(tmp_path / "peer.toml") != PeerConfig()


@pytest.mark.parametrize("page", ["consul-api.md", "eureka.md", "nacos.md"])
def test_each_difference_from_another_registry_has_its_patterns(page: str) -> None:
    """When you change the subject of a row, change it in tests/interop/differences.toml too."""
    assert known_differences(page)


def _links() -> list[tuple[Path, str]]:
    return [
        (page, link)
        for page in [*_PAGES, *_CONTRIBUTOR_PAGES]
        for link in re.findall(r"\]\(([^)\s]+)\)", page.read_text())
        if "://" not in link
    ]


def test_links_in_the_pages_lead_to_files() -> None:
    """When you move a page, change the links to it; the website checks links to headings."""
    links = _links()
    assert len(links) >= 20
    broken = [
        f"{page.name}: {link}"
        for page, link in links
        if not (page.parent / link.partition("#")[0]).exists()
    ]
    assert not broken


def _anchors(page: Path) -> set[str]:
    prose = re.sub(r"^```.*?^```$", "", page.read_text(), flags=re.DOTALL | re.MULTILINE)
    return {
        re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-")
        for heading in re.findall(r"^#+ (.+)", prose, re.MULTILINE)
    }


def test_pages_that_the_product_names_exist_with_their_headings() -> None:
    """Messages, help texts, comments, the dashboard and the deployment files name pages."""
    named = [
        (file.relative_to(_ROOT).as_posix(), page, anchor)
        for folder in ("cli", "deploy", "examples", "gossip", "peers", "simulations", "src")
        for file in (_ROOT / folder).rglob("*")
        if file.is_file() and file.suffix != ".pyc"
        for page, anchor in re.findall(
            r"\b(docs/[\w./-]+\.md)(?:#([\w-]+))?", file.read_text(errors="replace")
        )
    ]
    assert len(named) >= 40
    assert not [
        f"{file}: {page}#{anchor}"
        for file, page, anchor in named
        if not (_ROOT / page).exists() or (anchor and anchor not in _anchors(_ROOT / page))
    ]


def test_the_tour_leads_to_code_that_is_there() -> None:
    """When you move a file or rename a function that tour.md names, correct the page."""
    page = manual_page("tour.md").read_text()
    stops = re.findall(r"^\| `(\S+\.py)` \| (?:`(\w+)`)?", page, re.MULTILINE)
    assert len(stops) >= 10
    for path, name in stops:
        assert re.search(rf"(def|class) {name}", (_ROOT / path).read_text()), f"{path}: {name}"


def test_the_pages_on_the_registry_name_its_packages_and_files() -> None:
    registry = _ROOT / "peers/state/registry"
    files = re.findall(r"`(\w+/_\w+\.py)`", manual_page("instance-life.md").read_text())
    assert len(files) >= 10
    assert not [file for file in files if not (registry / file).exists()]
    packages = re.findall(r"^\| `(\w+)/` \|", manual_page("tour.md").read_text(), re.MULTILINE)
    assert set(packages) == {path.parent.name for path in registry.glob("*/__init__.py")}


def test_files_of_the_repository_that_the_pages_name_exist() -> None:
    """Every file of the repository that a page names exists."""
    named = [
        (page.name, path)
        for page in [*_PAGES, *_CONTRIBUTOR_PAGES]
        for path in re.findall(
            r"\b((?:gossip|peers|cli|simulations|benchmarks|tests|deploy)/[\w./-]*\w)",
            # Leave out links, which another test checks, and code blocks, which name users' own
            # files.
            re.sub(r"\]\(.*?\)|^```.*?^```$", "", page.read_text(), flags=re.DOTALL | re.MULTILINE),
        )
    ]
    assert len(named) >= 40
    assert not [each for each in named if not (_ROOT / each[1]).exists()]


def test_the_reference_has_every_public_name() -> None:
    """When you add a name to a public module, add it in tests/support/python_reference."""
    pages = "".join(page.read_text() for page in _PAGES if page.name.startswith("python-"))
    headings = re.findall(r"^### `(gossamer\.\S+)`", pages, re.MULTILINE)
    others = ("gossamer.simulations.", "gossamer.peers.", "gossamer.PeerConfig.")
    listed = [name for name in headings if not name.startswith(others)]
    # The package itself lists each name twice, once for type checkers.
    public = {f"{module}.{name}" for module, tree in _public_modules() for name in _exported(tree)}
    assert len(public) >= 20
    assert sorted(listed) == sorted(public)


def _public_modules() -> list[tuple[str, ast.Module]]:
    package = _ROOT / "src" / "gossamer"
    found = []
    for path in sorted([*package.glob("*.py"), *package.glob("contrib/*.py")]):
        names = ["gossamer", *path.relative_to(package).with_suffix("").parts]
        found.append((".".join(names).removesuffix(".__init__"), ast.parse(path.read_text())))
    return found


def _exported(tree: ast.Module) -> list[str]:
    """Return the names that a module exports: in `__all__`, or as `from a import b as b`."""
    found: list[str] = []
    for node in ast.walk(tree):
        match node:
            case ast.ImportFrom(names=names):
                found += [alias.asname for alias in names if alias.asname == alias.name]
            case ast.Assign(targets=[ast.Name("__all__")], value=ast.Tuple() | ast.List() as value):
                found += ast.literal_eval(value)
    return list(dict.fromkeys(found))


@outside_ci
@pytest.mark.extras
@pytest.mark.processes
@pytest.mark.long
def test_the_website_is_built_without_a_warning(tmp_path: Path) -> None:
    """mkdocs can read every docstring, and every link to a heading has a target."""
    command = [sys.executable, "-m", "mkdocs", "build", "--strict", "--site-dir", str(tmp_path)]
    result = subprocess.run(
        command, cwd=_ROOT, capture_output=True, text=True, timeout=300, check=False
    )
    assert result.returncode == 0, result.stderr
    assert "--bootstrap-wait" in (tmp_path / "search/search_index.json").read_text()
    foreign = r'<(?:link|script|img)\b[^>]*(?:href|src)="(?:https?:)?//[^"]*'
    assert not [
        found
        for page in tmp_path.rglob("*.html")
        for found in re.findall(foreign, page.read_text())
    ]
    assert 'id="lookup"' in (tmp_path / "reference/python-peer/index.html").read_text()
    assert "gossamer_uptime_seconds" in (tmp_path / "guides/run/metrics/index.html").read_text()
    assert 'href="guides/run/deploy/"' in (tmp_path / "index.html").read_text()


@pytest.mark.processes
@pytest.mark.long
def test_the_tests_in_the_pages_pass(tmp_path: Path) -> None:
    """You can copy each test in docs/guides/embed/testing.md into your own suite."""
    page = manual_page("testing.md")
    for number, block in enumerate(code_blocks(page, "python")):
        (tmp_path / f"test_{number}.py").write_text(block)
    scenario, *_ = code_blocks(manual_page("scenarios.md"), "toml")
    (tmp_path / "checkout.toml").write_text(scenario)
    (tmp_path / "pytest.ini").write_text("[pytest]\nfilterwarnings = error\n")
    result = subprocess.run(
        [
            *(sys.executable, "-m", "pytest", "-q", "--strict-markers", "-p", "no:cacheprovider"),
            *("-p", "gossamer", "-p", "trio"),
        ],
        cwd=tmp_path,
        # Other plugins take seconds to load, and no page needs them.
        env={**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )
    assert result.returncode == 0, result.stdout
    assert "4 passed" in result.stdout


@pytest.mark.long
@pytest.mark.processes
def test_the_examples_of_http_clients_run(tmp_path: Path) -> None:
    """Each program in docs/guides/embed/clients.md prints the response of an instance."""
    blocks = code_blocks(manual_page("clients.md"), "python")
    assert len(blocks) == 3
    with peers_in(tmp_path) as peers, http_services("o1") as (service,):
        seed = peers.start("seed")
        seed.register("orders", "o1", port=service.port)
        for block in blocks:
            here = f'PeerConfig(bind="127.0.0.1:0", join=["{seed.gossip}"])'
            program = block.replace("PeerConfig.local()", here)
            command = [sys.executable, "-c", program]
            done = subprocess.run(command, check=True, timeout=60, capture_output=True, text=True)
            assert '"path": "/"' in done.stdout


@pytest.mark.sockets
def test_the_clients_of_a_peer_elsewhere_run(capsys: pytest.CaptureFixture[str]) -> None:
    """The programs in docs/guides/embed/attach.md work with the address of a running peer."""
    blocks = code_blocks(manual_page("attach.md"), "python")
    programs = [block for block in blocks if "10.0.0.5:8761" in block]
    with run_in_thread(PeerConfig(bind="127.0.0.1:0", http="127.0.0.1:0")) as peer:
        assert peer.http_address is not None
        for program in programs:
            there = program.replace("10.0.0.5:8761", format_address(peer.http_address))
            exec(compile(there, "docs/guides/embed/attach.md", "exec"), {})
    assert capsys.readouterr().out == "http://10.0.0.9:8080\n0 instances\n"


@pytest.mark.smoke
@pytest.mark.processes
def test_the_trio_example_runs(tmp_path: Path) -> None:
    """The trio program in python.md joins a mesh, finds its instances, and leaves."""
    blocks = code_blocks(manual_page("python.md"), "python")
    (block,) = (block for block in blocks if "trio.run" in block)
    with peers_in(tmp_path) as peers:
        seed = peers.start("seed")
        seed.register("orders", "o1", port=8080)
        here = f'PeerConfig(name="example", bind="127.0.0.1:0", join=["{seed.gossip}"])'
        program = block.replace("PeerConfig.local()", here)
        command = [sys.executable, "-c", program]
        done = subprocess.run(command, check=True, timeout=60, capture_output=True, text=True)
        assert done.stdout == "127.0.0.1 8080\n"
        assert seed.members()["example"] == "left"
