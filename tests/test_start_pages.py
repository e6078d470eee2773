"""The README and the Start pages work as written, with their own ports, and print what they show.

The pages in Python run on a wheel. `tests/lab/test_three_hosts.py` follows "Three hosts".
"""

import re
import subprocess
import sys
import zipfile

import pytest
from manual import DOCS, code_blocks, manual_page
from real.namespaces import needs_namespaces
from real.needed import outside_ci
from real.processes import START_LIMIT, eventually
from real.shells import shells_in, shows

pytestmark = [*needs_namespaces(), pytest.mark.extras, pytest.mark.long]

_README = DOCS.parent / "README.md"
_CALLS = re.compile(r"(8001|8002|FAIL)( \w{4}){9}")


@pytest.fixture
def open_shell(tmp_path):
    with shells_in(tmp_path) as opener:
        yield opener


@pytest.fixture(scope="module")
def wheel(tmp_path_factory):
    folder = tmp_path_factory.mktemp("wheel")
    command = [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", folder]
    subprocess.run(command, cwd=DOCS.parent, check=True, capture_output=True, timeout=200)
    (built,) = folder.iterdir()
    return built


@pytest.fixture(scope="module")
def unpacked(wheel, tmp_path_factory):
    folder = tmp_path_factory.mktemp("unpacked")
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(folder)
    return folder


@pytest.fixture(params=["unpacked", pytest.param("installed", marks=outside_ci)])
def open_wheel_shell(request, wheel, tmp_path):
    """Shells with the wheel: ahead of the present packages, or installed as the page says."""
    if request.param == "unpacked":
        variables = {"PYTHONPATH": str(request.getfixturevalue("unpacked"))}
        home = variables["PYTHONPATH"]
    else:
        block = code_blocks(manual_page("first-calls.md"), "")[0]
        install = block.replace("/path/to/gossamer", str(wheel))
        # Outside the shells' network, which reaches no package index.
        subprocess.run(["bash", "-ec", install], cwd=tmp_path, check=True, timeout=600)
        variables = {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "", "PYTEST_ADDOPTS": ""}
        home = str(tmp_path / ".venv")
    with shells_in(tmp_path, **variables) as opener:

        def open_activated():
            shell = opener()
            shell.run("test -d .venv && . .venv/bin/activate")
            return shell

        where = open_activated().run("python -c 'import gossamer; print(gossamer.__file__)'")
        assert where.startswith(home)
        yield open_activated


def _save_programs(page, directory):
    for program in code_blocks(page, "python"):
        (directory / program.split()[1]).write_text(program)


def _await_lines(shell, sample):
    """Wait for the lines of a sample, in order; return all output up to the last one."""

    def is_like(shown, line):
        if _CALLS.fullmatch(shown):  # the order of the instances is random
            return bool(_CALLS.fullmatch(line)) and set(line.split()) == set(shown.split())
        return shows(shown, line)

    start = len(shell.output())

    def has_all():
        lines = iter(shell.output()[start:].splitlines())
        return all(any(is_like(shown, line) for line in lines) for shown in sample.splitlines())

    eventually(has_all, 2 * START_LIMIT, what=sample)
    return shell.output()[start:]


def test_calls_by_name_survive_a_crash_and_a_bad_release(open_wheel_shell, tmp_path):
    page = manual_page("first-calls.md")
    _save_programs(page, tmp_path)
    _install, start, call, kill, release, stop, test = code_blocks(page, "")
    after_kill, after_release = code_blocks(page, "text")
    _activate, run_caller, both_instances = call.splitlines()
    first, second = open_wheel_shell(), open_wheel_shell()

    first.run(start)
    second.type(run_caller.removeprefix("$ "))
    _await_lines(second, both_instances)

    first.run(kill)
    _await_lines(second, after_kill * 3)
    assert "FAIL" not in second.output()

    first.run(release)
    assert _await_lines(second, after_release).count("FAIL") <= 7
    assert _await_lines(second, after_kill * 5).count("FAIL") <= 2
    assert "Traceback" not in second.output()

    second.kill()
    first.run(f"{stop}\nwait")
    assert shows(test.partition("\n")[2], first.run(test.splitlines()[0].removeprefix("$ ")))


def test_a_service_calls_another_and_shows_in_the_dashboard(open_wheel_shell, tmp_path):
    page = manual_page("two-services.md")
    (tmp_path / "orders.py").write_text(code_blocks(manual_page("first-calls.md"), "python")[0])
    _save_programs(page, tmp_path)
    start, call, watch, services, kill, outage, restart, recovery, stop, test = code_blocks(
        page, ""
    )
    first, second = open_wheel_shell(), open_wheel_shell()
    first.run("curl() { command curl -s $@; echo; }")  # without a terminal, it shows its progress

    first.run(start)
    first.follow(call)
    second.type(watch)
    first.follow(services)
    assert "<title>" in first.run("curl http://127.0.0.1:8761/")

    first.run(kill)
    first.follow(outage)
    first.run(restart)
    first.follow(recovery)

    second.kill()
    assert "Traceback" not in first.run(f"{stop}\nwait")
    assert shows(test.partition("\n")[2], first.run(test.splitlines()[0].removeprefix("$ ")))


def test_the_first_program_is_the_same_everywhere():
    pages = _README, manual_page("first-calls.md"), manual_page("python.md")
    assert len({code_blocks(page, "python")[0] for page in pages}) == 1


def test_the_readme_service_is_called_by_name(open_shell, tmp_path):
    service, caller = code_blocks(_README, "python")
    (tmp_path / "orders.py").write_text(service)
    (tmp_path / "caller.py").write_text(caller)
    (command,) = re.findall(r"`(UVICORN_PORT=.*?)`", _README.read_text())
    open_shell().type(command)
    assert open_shell().run("python caller.py").endswith("8001\n")


def test_the_readme_finds_an_instance_at_another_peer(open_shell):
    _make, peers, commands, _simulation = code_blocks(_README, "")
    for command in peers.splitlines():
        open_shell().type(command)
    register, lookup = commands.splitlines()
    open_shell().follow(f"$ {register}\norders-127.0.0.1-8080\n$ {lookup}\n…127.0.0.1:8080…")


def test_the_first_mesh_and_its_service(open_shell):
    peers, register, after_kill, serve, call, drain = code_blocks(manual_page("first-mesh.md"), "")
    shells = [open_shell() for _ in peers.splitlines()]
    for shell, command in zip(shells, peers.splitlines(), strict=True):
        shell.type(command)
    user = open_shell()

    user.follow(register)
    shells[-1].kill()  # the page's `pkill` would also hit other tests' peers
    user.follow(after_kill)

    open_shell().type(serve)
    user.follow(call + drain)
