"""The structure of the project: links, the direction of imports, and the fence around the core."""

import ast
import json
import re
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parent.parent
FOLDERS = ("gossip", "peers", "cli", "simulations")

# The parts of the package that each folder may import; cli is at the top and may import all.
ARROWS = {
    "gossip": {"gossip"},
    "peers": {"gossip", "peers", "__version__"},
    "simulations": {"gossip", "peers", "simulations", "__version__"},
}

# The rooms of a folder, from bottom to top: each may import only those before it.
ROOMS = {
    "gossip": (
        "basis", "sealing", "state", "messages", "kernel", "dissemination", "paths",
        "membership", "replication", "exchange", "parting",
    ),
    "peers": (
        "inputs", "model", "files", "process", "catalog", "http", "registry", "kv", "history",
        "log", "storage", "settings", "selection", "balancing", "network", "requests", "health",
        "consul", "nacos", "sources", "sources.files", "sources.containers", "sources.kubernetes",
        "encryption", "access", "grpc",
        "fronts.native", "fronts.eureka", "fronts.kv", "fronts.prometheus", "fronts.dashboard",
        "fronts.dns", "fronts.consul", "fronts.nacos", "fronts.xds",
        "peer", "embedding", "testing", "contrib", "client",
    ),
}  # fmt: skip
# The rooms of peers/ that run on any clock and network; the simulator may use only these.
FREE_OF_IO = {"model", "registry", "kv", "history", "selection"}
# Rooms of peers/ above the simulator: their peers use its network.
ABOVE_SIMULATIONS = {"testing"}
# The rooms that fronts may use.
UNDER_FRONTS = {"model", "catalog", "process", "http", "grpc", "selection", "consul", "nacos"}


def sources(folder: str) -> list[Path]:
    return sorted((ROOT / folder).rglob("*.py"))


@cache
def parsed(path: Path) -> ast.Module:
    return ast.parse(path.read_text())


def fence() -> set[str]:
    """Return the modules that gossip/ruff.toml bans completely."""
    config = tomllib.loads((ROOT / "gossip" / "ruff.toml").read_text())
    names = config["lint"]["flake8-tidy-imports"]["banned-api"]
    return {name for name in names if "." not in name}


def run_time_nodes(tree: ast.AST) -> Iterator[ast.AST]:
    """Yield every node except those under `if TYPE_CHECKING:`, which import nothing at run time."""
    waiting: list[ast.AST] = [tree]
    while waiting:
        node = waiting.pop()
        yield node
        if isinstance(node, ast.If) and ast.unparse(node.test).endswith("TYPE_CHECKING"):
            waiting += node.orelse
        else:
            waiting += ast.iter_child_nodes(node)


@cache
def imports(path: Path) -> set[str]:
    """Return the names that a file imports by absolute path; `from a import b` counts as `a.b`."""
    found = set[str]()
    for node in run_time_nodes(parsed(path)):
        match node:
            case ast.Import(names):
                found.update(alias.name for alias in names)
            case ast.ImportFrom(module=str(module), names=names, level=0):
                found.update(f"{module}.{alias.name}" for alias in names)
    return found


@cache
def all_imports(path: Path) -> set[str]:
    """Return the names that a file imports by absolute path, at run time or for types."""
    found = set[str]()
    for node in ast.walk(parsed(path)):
        match node:
            case ast.Import(names):
                found.update(alias.name for alias in names)
            case ast.ImportFrom(module=str(module), names=names, level=0):
                found.update(f"{module}.{alias.name}" for alias in names)
    return found


def room_of(path: Path) -> str:
    """Return the room of a file in gossip/ or peers/; empty for a file outside all rooms."""
    _folder, *rooms, _ = path.relative_to(ROOT).parts
    return ".".join(rooms)


def rooms_imported(folder: str, path: Path) -> set[str]:
    """Return the rooms in its own folder from which a file imports, at run time or for types."""
    found = set[str]()
    for name in all_imports(path):
        if not f"{name}.".startswith(f"gossamer.{folder}."):
            continue
        inside = f"{name.removeprefix(f'gossamer.{folder}').removeprefix('.')}."
        rooms = {room for room in ROOMS[folder] if inside.startswith(f"{room}.")}
        found |= rooms or {""}
    return found


def facade(folder: str) -> dict[str, str]:
    """Map each public name of a folder to its room; empty for a name from outside all rooms."""
    tree = ast.parse((ROOT / folder / "__init__.py").read_text())
    return {
        alias.asname or alias.name: "" if node.module.startswith("_") else node.module
        for node in ast.walk(tree)
        if isinstance(node, ast.ImportFrom) and node.level == 1 and node.module
        for alias in node.names
    }


def test_names_that_are_imported_on_use_are_those_that_checkers_see() -> None:
    """Type checkers and the interpreter have separate lists of these names, which must agree."""
    for path in (ROOT / "peers" / "__init__.py", ROOT / "src" / "gossamer" / "__init__.py"):
        tree = parsed(path)
        (both,) = (node for node in tree.body if isinstance(node, ast.If))
        seen = {
            alias.name: node.module.rpartition(".")[2]
            for node in both.body
            if isinstance(node, ast.ImportFrom) and node.module
            for alias in node.names
        }
        lists = [
            ast.literal_eval(node.value)
            for node in both.orelse
            if isinstance(node, ast.Assign) and not isinstance(node.value, ast.DictComp)
        ]
        (found,) = lists
        if isinstance(found, dict):
            assert {name: home for home, names in found.items() for name in names.split()} == seen
        else:
            assert set(found) == set(seen)


@pytest.mark.parametrize("folder", FOLDERS)
def test_links_are_relative_and_lead_to_the_folders_at_the_root(folder: str) -> None:
    """The links must be relative, so that each clone uses its own code."""
    link = ROOT / "src" / "gossamer" / folder
    assert link.is_symlink(), f"{link} is no link; on Windows, clone with core.symlinks=true"
    assert link.readlink() == Path("../..") / folder
    assert link.resolve(strict=True) == ROOT / folder


@pytest.mark.parametrize("folder", ARROWS)
def test_imports_follow_the_arrows(folder: str) -> None:
    """Imports go cli → peers → gossip and cli → simulations → gossip, never back."""
    wrong = [
        f"{path.relative_to(ROOT)} imports {name}"
        for path in sources(folder)
        for name in sorted(imports(path))
        if name.split(".")[0] == "gossamer"
        and name.partition(".")[2].split(".")[0]
        not in ARROWS[folder]
        | ({"simulations"} if folder == "peers" and room_of(path) in ABOVE_SIMULATIONS else set())
    ]
    assert not wrong, "\n".join(wrong)


@pytest.mark.parametrize("folder", FOLDERS)
def test_folders_are_imported_under_their_one_name(folder: str) -> None:
    """Python would load a folder imported as `gossip` a second time, or find another package."""
    wrong = [
        f"{path.relative_to(ROOT)} imports {name}"
        for path in [*sources(folder), *sources("tests")]
        for name in sorted(imports(path))
        if name.split(".")[0] in FOLDERS
    ]
    assert not wrong, "\n".join(wrong)


@pytest.mark.parametrize("folder", ROOMS)
def test_every_file_stands_in_a_room_that_is_listed(folder: str) -> None:
    """Without a place in the list, the imports of a new room would not be checked."""
    rooms = {room_of(path) for path in sources(folder)}
    assert rooms - {"", "fronts"} == set(ROOMS[folder])


@pytest.mark.parametrize("folder", ROOMS)
def test_no_room_imports_one_above_it(folder: str) -> None:
    """A room imports only rooms listed before it, so you can read the code in that order."""
    order = ROOMS[folder]
    wrong = [
        f"{path.relative_to(ROOT)} imports from {other or 'the folder itself'}"
        for path in sources(folder)
        if (room := room_of(path)) in order
        for other in sorted(rooms_imported(folder, path))
        if other == "" or order.index(other) > order.index(room)
    ]
    assert not wrong, "\n".join(wrong)


def _circle(graph: dict[str, set[str]]) -> list[str]:
    """Return the files of one import cycle, or an empty list."""
    done = set[str]()

    def walk(name: str, path: list[str]) -> list[str]:
        if name in path:
            return [*path[path.index(name) :], name]
        if name in done:
            return []
        for other in sorted(graph.get(name, ())):
            if found := walk(other, [*path, name]):
                return found
        done.add(name)
        return []

    return next((found for name in sorted(graph) if (found := walk(name, []))), [])


def test_no_files_of_gossip_import_each_other_in_circles() -> None:
    """You can read each file after those that it imports, even if only for types."""
    graph: dict[str, set[str]] = {}
    for path in sources("gossip"):
        folder = ".".join(path.relative_to(ROOT).parent.parts)
        module = folder if path.stem == "__init__" else f"{folder}.{path.stem}"
        graph[module] = set()
        for node in ast.walk(parsed(path)):
            if isinstance(node, ast.ImportFrom) and node.module:
                home = f"{folder}.{node.module}" if node.level else node.module
                graph[module].add(home.removeprefix("gossamer."))
    assert not _circle(graph)


def test_what_a_core_keeps_inside_is_for_tests_alone() -> None:
    """Neither drivers nor the registry access the internal parts of the protocol."""
    wrong = [
        f"{path.relative_to(ROOT)}:{node.lineno}"
        for folder in ("peers", "cli", "simulations")
        for path in sources(folder)
        for node in ast.walk(parsed(path))
        if isinstance(node, ast.Attribute) and node.attr == "inside"
    ]
    assert not wrong, "\n".join(wrong)


def test_fronts_stand_on_the_catalog_alone() -> None:
    """A front works with any registry: it imports neither the core nor a peer's other rooms."""
    wrong = [
        f"{path.relative_to(ROOT)} imports from {name}"
        for path in sources("peers")
        if (room := room_of(path)).startswith("fronts.")
        for name in sorted(
            {f"peers.{other}" for other in rooms_imported("peers", path) - {room, *UNDER_FRONTS}}
            | {name for name in all_imports(path) if name.startswith("gossamer.gossip")}
        )
    ]
    assert not wrong, "\n".join(wrong)


def test_what_is_private_to_a_folder_is_imported_in_it_alone() -> None:
    """Only a folder and its rooms import names that begin with an underscore there."""
    wrong = [
        f"{path.relative_to(ROOT)} imports {name}"
        for folder in FOLDERS
        for path in sources(folder)
        for name in sorted(all_imports(path))
        if (private := re.match(r"gossamer\.([a-z.]+)\._[a-z]", name))
        and not f"{'.'.join(path.relative_to(ROOT).parent.parts)}.".startswith(f"{private[1]}.")
    ]
    assert not wrong, "\n".join(wrong)


def test_simulations_use_only_the_part_of_peers_that_is_free_of_io() -> None:
    """The simulator runs the registry, but never the code that uses real sockets."""
    home = facade("peers")
    wrong = []
    for path in sources("simulations"):
        for name in sorted(imports(path)):
            match name.split("."):
                case ["gossamer", "peers", first, *_] if home.get(first, first) in FREE_OF_IO:
                    pass
                case ["gossamer", "peers", *_]:
                    wrong.append(f"{path.relative_to(ROOT)} imports {name}")
    assert not wrong, "\n".join(wrong)


@pytest.mark.processes
def test_the_registry_loads_neither_trio_nor_sockets() -> None:
    """Rooms without I/O must not load it through their own imports either."""
    code = "import sys, gossamer.peers.model, gossamer.peers.state.registry, gossamer.gossip;"
    code += "import gossamer.peers.balancing.policies;"
    code += "from gossamer.peers import Registry;"
    code += "print(*sorted({'trio', 'socket', 'fcntl', 'h11', 'ssl'} & set(sys.modules)))"
    done = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, cwd=ROOT, check=True
    )
    assert done.stdout.split() == []


IDLE_PEER = """
import sys, trio
from gossamer import PeerConfig, open_peer

async def main():
    http = "127.0.0.1:0" if sys.argv[1] == "http" else None
    async with open_peer(PeerConfig(bind="127.0.0.1:0", http=http)) as peer:
        peer.abort()

trio.run(main)
print(*sorted({*sys.argv[2:]} & set(sys.modules)))
"""


@pytest.mark.smoke
@pytest.mark.processes
@pytest.mark.parametrize("front", ["http", "none"])
def test_a_peer_imports_only_what_it_uses(front: str) -> None:
    """Each of these costs every peer processor time and memory."""
    rooms = (
        "access", "encryption", "fronts", "health", "http", "kv", "selection", "sources",
        "storage",
    )  # fmt: skip
    spared = [f"gossamer.peers.{room}" for room in rooms]
    spared += ["cryptography", "h11", "prometheus_client", "sqlite3", "xml.etree"]
    spared += ["importlib.metadata"]
    done = subprocess.run(
        [sys.executable, "-c", IDLE_PEER, front, *spared],
        capture_output=True,
        text=True,
        cwd=ROOT,
        check=True,
    )
    assert done.stdout.split() == []


@pytest.mark.processes
def test_http_loads_no_second_event_loop() -> None:
    """The mounts of HTTP share rooms with fronts that run grpcio, which needs asyncio."""
    rooms = "native", "kv", "eureka", "prometheus", "dashboard", "xds"
    code = "import sys, gossamer.peers.system.http\n"
    code += "".join(f"import gossamer.peers.fronts.{room}\n" for room in rooms)
    code += "print(*sorted({'asyncio', 'gossamer.peers.system.grpc'} & set(sys.modules)))"
    done = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, cwd=ROOT, check=True
    )
    assert done.stdout.split() == []


@pytest.mark.processes
def test_a_system_without_file_locks_can_embed_a_peer() -> None:
    """Some systems lack the module `fcntl`, which only a data directory needs."""
    code = "import sys; sys.modules['fcntl'] = None; import gossamer.peers as peers;"
    code += "[getattr(peers, name) for name in dir(peers)]; print('imported')"
    done = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, cwd=ROOT, check=True
    )
    assert done.stdout.strip() == "imported"


def test_the_core_and_the_registry_import_no_clock_no_socket_no_thread() -> None:
    """Code that runs on a virtual clock must have no access to the real one."""
    banned = fence()
    assert {"time", "socket", "trio", "os", "asyncio", "threading", "logging"} <= banned
    # The registry writes times into JSON: it may use the type datetime, but not read the clock.
    held = [(path, banned) for path in sources("gossip")]
    held += [
        (path, banned - {"datetime"}) for path in sources("peers") if room_of(path) in FREE_OF_IO
    ]
    wrong = [
        f"{path.relative_to(ROOT)} imports {name}"
        for path, names in held
        for name in sorted(imports(path))
        if name.split(".")[0] in names
    ]
    wrong += [
        f"{path.relative_to(ROOT)}:{node.lineno} reads the clock"
        for path, _ in held
        for node in ast.walk(parsed(path))
        if isinstance(node, ast.Attribute) and node.attr in {"now", "utcnow", "today"}
        if ast.unparse(node.value).endswith(("datetime", "date"))
    ]
    assert not wrong, "\n".join(wrong)


def test_the_core_calls_no_builtin_that_reaches_outside() -> None:
    """The linter only bans modules; these builtins also do I/O or differ between runs."""
    wrong = [
        f"{path.relative_to(ROOT)}:{node.lineno} calls {ast.unparse(node.func)}()"
        for path in sources("gossip")
        for node in ast.walk(parsed(path))
        if isinstance(node, ast.Call)
        and (
            ast.unparse(node.func) in {"open", "print", "input", "hash", "__import__"}
            or (ast.unparse(node.func).endswith("Random") and not node.args)
        )
    ]
    assert not wrong, "\n".join(wrong)


@pytest.mark.processes
def test_the_linter_holds_the_fence() -> None:
    """In gossip/, the linter refuses banned imports, but not the type Random; elsewhere, none."""
    snippet = "import random\nimport time\nfrom random import Random\nfrom os import path\n"
    snippet += "x = random.shuffle([])\ny = time.time()\nz = path.sep\nr: Random\n"

    def complaints(filename: str) -> list[str]:
        command = [sys.executable, "-m", "ruff", "check", "--select", "TID251", "--no-cache"]
        command += ["--output-format", "json", "--stdin-filename", filename, "-"]
        done = subprocess.run(
            command, input=snippet, capture_output=True, text=True, cwd=ROOT, check=False
        )
        return [found["message"].split("`")[1] for found in json.loads(done.stdout)]

    assert complaints("gossip/_example.py") == ["time", "os", "random.shuffle"]
    assert complaints("peers/_example.py") == []


@pytest.mark.processes
def test_every_dependency_has_a_floor_that_make_lowest_tests() -> None:
    """Without a lowest version, only the latest version of a dependency would be tested."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    done = subprocess.run(
        [sys.executable, ROOT / "tests" / "floors.py"], capture_output=True, text=True, check=True
    )
    floors = {line.partition("==")[0] for line in done.stdout.splitlines()}
    assert {re.split(r"[^\w.-]", each)[0] for each in project["dependencies"]} <= floors
