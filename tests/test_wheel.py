"""The package as users install it: built from each form of the source, and installed alone."""

import os
import re
import shutil
import subprocess
import sys
import sysconfig
import tarfile
import zipfile
from functools import partial
from pathlib import Path

import pytest
from real.needed import outside_ci, sampled

pytestmark = [pytest.mark.extras, pytest.mark.long, pytest.mark.processes]

ROOT = Path(__file__).resolve().parent.parent
FOLDERS = ("gossip", "peers", "cli", "simulations")
PATIENCE = 300.0  # seconds for one command: downloads may be slow


def run(*command: str | Path, cwd: Path) -> str:
    """Run a command that must succeed, and return its output; a failure shows all of its output."""
    environment = {name: text for name, text in os.environ.items() if name != "PYTHONPATH"}
    done = subprocess.run(
        [str(part) for part in command],
        cwd=cwd,
        env=environment,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=PATIENCE,
        check=False,
    )
    said = f"{command} exited {done.returncode}\n{done.stdout}\n{done.stderr}"
    assert done.returncode == 0, said
    assert "Traceback" not in done.stderr, said
    return done.stdout


def build(kind: str, source: Path, output: Path) -> Path:
    """Build a wheel or an sdist, and return its path."""
    run(sys.executable, "-m", "build", "--no-isolation", f"--{kind}", "-o", output, cwd=source)
    (distribution,) = output.iterdir()
    return distribution


@pytest.fixture(scope="session")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build("wheel", ROOT, tmp_path_factory.mktemp("wheel"))


@pytest.fixture(scope="session")
def sdist(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the unpacked sdist."""
    base = tmp_path_factory.mktemp("sdist")
    with tarfile.open(build("sdist", ROOT, base / "dist")) as archive:
        archive.extractall(base)
    (tree,) = base.glob("gossamer-*")
    return tree


@pytest.fixture
def container_context(tmp_path: Path) -> Path:
    """Return the files that deploy/Containerfile copies before it installs."""
    tree = tmp_path / "source"
    tree.mkdir()
    recipe = (ROOT / "deploy" / "Containerfile").read_text()
    for name in " ".join(re.findall(r"^COPY (\w.*) \S+$", recipe, re.MULTILINE)).split():
        run("cp", "-RP", ROOT / name, tree, cwd=tree)
    return tree


@pytest.fixture
def without_symlinks(container_context: Path) -> Path:
    """Return a tree as pip unpacks a zip, and as git writes it with `core.symlinks=false`."""
    for folder in FOLDERS:
        link = container_context / "src" / "gossamer" / folder
        link.unlink(missing_ok=True)
        link.write_text(f"../../{folder}")
    return container_context


@pytest.fixture
def updated_checkout(container_context: Path) -> Path:
    """Return a tree with what an earlier build and a merge left behind."""
    for name in ("build/lib/gossamer/gone.py", "peers/gone/__pycache__/a.pyc", "cli/a.py.orig"):
        (container_context / name).parent.mkdir(parents=True, exist_ok=True)
        (container_context / name).touch()
    return container_context


@pytest.fixture(scope="session")
def bin_folder(wheel: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the scripts of an environment with only the wheel and its dependencies."""
    base = tmp_path_factory.mktemp("installed")
    run(sys.executable, "-m", "venv", "--without-pip", base / "venv", cwd=base)
    folder = base / "venv" / "bin"
    pip = (sys.executable, "-m", "pip", "--python", folder / "python")
    run(*pip, "install", "--quiet", "--disable-pip-version-check", "--no-compile", wheel, cwd=base)
    return folder


@pytest.fixture
def examples(bin_folder: Path, tmp_path: Path) -> Path:
    """Return a copy of examples/, and add their other imports to the wheel's environment.

    That environment gains the packages of the present one, but not its editable Gossamer,
    because only a `.pth` file leads to that.
    """
    (packages,) = bin_folder.parent.glob("lib/python*/site-packages")
    (packages / "others.pth").write_text(sysconfig.get_path("purelib"))
    copy = tmp_path / "examples"
    shutil.copytree(ROOT / "examples", copy, ignore=shutil.ignore_patterns("__pycache__"))
    return copy


def checksums(wheel: Path) -> dict[str, int]:
    with zipfile.ZipFile(wheel) as archive:
        return {member.filename: member.CRC for member in archive.infolist()}


def test_the_wheel_holds_every_module_and_nothing_else(wheel: Path) -> None:
    """The linked folders become real packages, with type marker, tables and web pages."""
    public = (ROOT / "src" / "gossamer").rglob("*.py")  # does not follow links
    expected = {"gossamer/py.typed", *(str(path.relative_to(ROOT / "src")) for path in public)}
    for folder in FOLDERS:
        for path in (ROOT / folder).rglob("*.py"):
            expected.add(f"gossamer/{path.relative_to(ROOT)}")
    for path in (ROOT / "simulations").rglob("*.toml"):
        expected.add(f"gossamer/{path.relative_to(ROOT)}")
    for pages in ("peers/fronts/dashboard/pages", "cli/simulate/replay/page"):
        for path in (ROOT / pages).rglob("*"):
            if path.is_file():
                expected.add(f"gossamer/{path.relative_to(ROOT)}")
    assert {name for name in checksums(wheel) if ".dist-info/" not in name} == expected


@pytest.mark.parametrize(
    "form",
    sampled(
        ["sdist", "container_context", "without_symlinks", "updated_checkout"],
        in_ci=["updated_checkout"],
    ),
)
def test_every_form_of_the_source_builds_the_same_wheel(form, wheel, request, tmp_path) -> None:
    rebuilt = build("wheel", request.getfixturevalue(form), tmp_path / "dist")
    assert checksums(rebuilt) == checksums(wheel)


@pytest.mark.parametrize("form", [pytest.param("sdist", marks=outside_ci), "without_symlinks"])
def test_an_editable_install_works_without_symlinks(form, request, tmp_path) -> None:
    """`make demo` installs this way."""
    tree, site = request.getfixturevalue(form), tmp_path / "site"
    pip = (sys.executable, "-m", "pip", "install", "--no-build-isolation", "--no-deps")
    run(*pip, "--no-index", "--target", site, "--editable", tree, cwd=tmp_path)
    (path_file,) = site.glob("*.pth")
    python = ("env", f"PYTHONPATH={path_file.read_text().strip()}", sys.executable)
    program = "; ".join(f"import gossamer.{name} as m; print(*m.__path__)" for name in FOLDERS)
    loaded = run(*python, "-c", program, cwd=tmp_path).splitlines()
    assert loaded == [str(tree / folder) for folder in FOLDERS]


@pytest.mark.skipif(not (ROOT / ".git").exists(), reason="needs a git checkout")
def test_the_sdist_has_every_tracked_file(sdist: Path) -> None:
    tracked = run("git", "ls-files", cwd=ROOT).splitlines()
    missing = {name for name in tracked if not (sdist / name).exists()}
    assert missing == {f"src/gossamer/{folder}" for folder in FOLDERS}


def test_the_installed_command_tells_its_version(bin_folder: Path, tmp_path: Path) -> None:
    installed = run(bin_folder / "gossamer", "--version", cwd=tmp_path)
    declared = 'import importlib.metadata as m; print(m.version("gossamer"))'
    assert run(bin_folder / "python", "-c", declared, cwd=tmp_path).strip() in installed


def test_the_installed_demo_runs_and_ends_by_itself(bin_folder: Path, tmp_path: Path) -> None:
    """`gossamer demo` needs only the wheel."""
    shown = run(bin_folder / "gossamer", "demo", "--for", "5", cwd=tmp_path)
    assert shown.strip()


def test_the_installed_simulator_runs_without_extras(bin_folder: Path, tmp_path: Path) -> None:
    """The wheel has all scenarios.

    `--out` names the extra that plots need; the fast model names it, and exits with 2.
    """
    command = (bin_folder / "gossamer", "simulate")
    assert "partition" in run(*command, "list", cwd=tmp_path)
    simulate = partial(subprocess.run, cwd=tmp_path, capture_output=True, text=True, check=False)

    exact = simulate([*command, "crash", "--peers", "5", "--set", "duration=20", "--out", "out"])
    assert exact.returncode == 0
    assert "convergence" in exact.stdout
    assert "the extra 'sim'" in exact.stderr
    assert (tmp_path / "out" / "events.jsonl").exists()

    fast = simulate([*command, "propagate", "--peers", "3000"])
    assert fast.returncode == 2
    assert "the extra 'sim'" in fast.stderr
    assert len(fast.stderr.strip().splitlines()) == 1


def test_mypy_accepts_the_examples_with_the_wheel(bin_folder: Path, examples: Path) -> None:
    """The types in the wheel suffice to check users' programs."""
    python = bin_folder / "python"
    run(sys.executable, "-m", "mypy", "--strict", "--python-executable", python, ".", cwd=examples)


@pytest.mark.skipif("GOSSAMER_PYRIGHT" not in os.environ, reason="downloads pyright; make pyright")
def test_pyright_accepts_the_examples_with_the_wheel(bin_folder: Path, examples: Path) -> None:
    """Editors check users' programs with pyright."""
    python = bin_folder / "python"
    run(sys.executable, "-m", "pyright", "--pythonpath", python, ".", cwd=examples)
