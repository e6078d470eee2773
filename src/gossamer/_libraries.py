"""Explains an error that a missing or outdated library has caused.

Installers enforce our floors only for the extras that were named, and pip lets a later install
downgrade anything. So a module imports its libraries within `needs`. If an old version would import
and go wrong later, the block also touches the newest feature that the module uses.

`needs` reads versions only after an error. So a library below its floor keeps working if it can,
and a peer's start does not pay 16 ms for `importlib.metadata`.
"""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager

# Those of pyproject.toml, which a test compares; a source tree has no metadata to read them from.
FLOORS = {
    "aiohttp": "3.11.18",
    "cbor2": "6.3",
    "click": "8.1.3",
    "cryptography": "42",
    "defusedxml": "0.7.1",
    "distributed": "2024.12",
    "dnspython": "2.6.1",
    "flask": "2.1.3",
    "google-re2": "1.1.20240702",
    "grpcio": "1.68",
    "h11": "0.16",
    "h2": "4.3",
    "httpx": "0.27",
    "httpx2": "2.0",
    "ifaddr": "0.2",
    "jinja2": "3.1.4",
    "matplotlib": "3.8",
    "numpy": "1.26",
    "prometheus-client": "0.20",
    "requests": "2.32.3",
    "rich": "13",
    "trio": "0.27",
    "urllib3": "2.0.7",
    "xds-protos": "1.70",
    "zeroconf": "0.149.16",
}

_XDS_WARNING = (
    "xds-protos overwrites files of OpenTelemetry and Google's packages; see docs/start/install.md"
)


class OutdatedLibrary(ImportError):
    """A library is too old; the message names it, and the version to install."""


@contextmanager
def needs(*libraries: str) -> Iterator[None]:
    """Raise `OutdatedLibrary` for an error in the block, if one of these is below its floor."""
    try:
        yield
    except (OutdatedLibrary, OSError):  # without descriptors, say, no version could be read
        raise
    except Exception as error:
        if advice := upgrade_advice(libraries):
            raise OutdatedLibrary(advice) from error
        raise


@contextmanager
def needs_extra(module: str, extra: str) -> Iterator[None]:
    """As `needs`, for the library that an extra is named after; if it is missing, say so."""
    try:
        with needs(extra):
            yield
    except ModuleNotFoundError as error:
        raise ModuleNotFoundError(
            f"{module} needs {error.name}: {install_advice(extra)}", name=error.name
        ) from error


@contextmanager
def needs_floor(module: str, library: str) -> Iterator[None]:
    """Refuse a library that is missing or below its floor, for a module that uses its internals."""
    if advice := upgrade_advice([library]):
        raise OutdatedLibrary(advice)
    try:
        yield
    except ModuleNotFoundError as error:
        raise ModuleNotFoundError(
            f"{module} needs {library}: pip install '{library}>={FLOORS[library]}'", name=error.name
        ) from error


def install_advice(extra: str) -> str:
    """Return how to install an extra, as the end of a sentence.

    It has no command with our name, which an installer would look up on PyPI, where it is not ours.
    """
    if extra != "xds":
        return (
            f"reinstall Gossamer with the extra {extra!r}, from its checkout or from Git;"
            " docs/start/install.md has the commands"
        )
    return (
        "install the command in an environment of its own, and run it from there. In Gossamer's"
        " checkout: python3 -m venv ~/gossamer-xds && ~/gossamer-xds/bin/pip install '.[xds]'."
        " Only a program that serves xDS itself needs the extra in its own environment, but"
        f" beware: {_XDS_WARNING}"
    )


def upgrade_advice(libraries: Iterable[str]) -> str | None:
    """Return a sentence about those that are installed in a version below their floor, if any."""
    from importlib.metadata import PackageNotFoundError, version

    needed, requirements = [], []
    for name in libraries:
        try:
            installed = version(name)
        except PackageNotFoundError:
            continue
        if () < _release(installed) < _release(FLOORS[name]):
            needed.append(f"{name} {FLOORS[name]} or later (found {installed})")
            requirements.append(f"'{name}>={FLOORS[name]}'")
    if not needed:
        return None
    advice = f"Gossamer needs {' and '.join(needed)}: pip install {' '.join(requirements)}"
    return f"{advice} ({_XDS_WARNING})" if "xds-protos" in advice else advice


def _release(version: str | None) -> tuple[int, ...]:
    """Return the leading numbers of a version; none if the metadata is damaged."""
    import re

    numbers = re.match(r"\d+(\.\d+)*", version or "")
    return tuple(map(int, numbers[0].split("."))) if numbers else ()
