"""Renders the Helm chart; as a program, it writes the plain manifests: `make manifests`."""

import json
import re
import shutil
import subprocess
from pathlib import Path
from typing import Final

import pytest

_ROOT: Final = Path(__file__).resolve().parents[2]
CHART: Final = _ROOT / "deploy" / "helm" / "gossamer"
MANIFESTS: Final = _ROOT / "deploy" / "kubernetes"
_HELM: Final = shutil.which(_ROOT / "build/interop/helm/bin/helm") or shutil.which("helm")
_HEADER: Final = "# Generated from deploy/helm/gossamer by `make manifests`.\n"
_DOCUMENT: Final = re.compile(r"^---\n# Source: gossamer/templates/(\S+)\n", re.MULTILINE)
# The plain manifests belong to no release, and apply to any namespace.
_OF_RELEASE: Final = re.compile(
    r"^(  namespace| +app\.kubernetes\.io/(instance|managed-by)| +helm\.sh/chart): .*\n",
    re.MULTILINE,
)
_POLICY: Final = re.compile(r"^kind: (NetworkPolicy|PodDisruptionBudget)$", re.MULTILINE)

needs_helm = pytest.mark.skipif(
    _HELM is None, reason="needs Helm, which `make helm` installs with micromamba"
)


def helm(*arguments: str, values: object = None, prefix: tuple[str, ...] = ()) -> str:
    """Run a Helm command with these values, and return its output."""
    assert _HELM is not None, "there is no Helm: install it, or micromamba for `make helm`"
    done = subprocess.run(
        [*prefix, _HELM, *arguments, "--values=-"],
        input=json.dumps(values or {}),
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert done.returncode == 0, done.stderr + done.stdout
    return done.stdout


def render(values: object = None, release: str = "gossamer", namespace: str = "default") -> str:
    """Return the YAML of all objects of a release, by default without tokens."""
    values = {"trustNetwork": True, **(values or {})}
    return helm("template", release, str(CHART), f"--namespace={namespace}", values=values)


def plain_manifests() -> dict[Path, str]:
    """Return the text of each plain manifest; it has the name of its template."""
    _, *parts = _DOCUMENT.split(_OF_RELEASE.sub("", render({"sidecar": {"enabled": True}})))
    files: dict[Path, list[str]] = {}
    for name, document in zip(parts[::2], parts[1::2], strict=True):
        files.setdefault(MANIFESTS / name, []).append(document.strip() + "\n")
    # Helm puts policies first, above the comment that introduces the file.
    return {
        path: _HEADER + "---\n".join(sorted(documents, key=_is_policy))
        for path, documents in files.items()
    }


def _is_policy(document: str) -> bool:
    return _POLICY.search(document) is not None


if __name__ == "__main__":
    for path, text in plain_manifests().items():
        path.write_text(text, "utf-8")
