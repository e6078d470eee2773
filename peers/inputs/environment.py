"""Variables of a process: its namespace, and the mesh's key, which no child may inherit."""

import os

MESH_KEY_VARIABLE = "GOSSAMER_MESH_KEY"


def environment_without_key(*others: str) -> dict[str, str]:
    """Return the variables of this process, without the mesh's key and without `others`."""
    withheld = {MESH_KEY_VARIABLE, *others}
    return {name: value for name, value in os.environ.items() if name not in withheld}


def namespace_in_variable() -> str:
    """Return the value of `GOSSAMER_NAMESPACE`; empty for the default namespace."""
    return os.environ.get("GOSSAMER_NAMESPACE", "")
