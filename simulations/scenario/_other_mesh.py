"""Runs a scenario on the mesh of another file.

The file decides about peers, zones, services and callers, and about all other values of the mesh
that it contains. Everything else stays as in the scenario, such as the events.
"""

from __future__ import annotations

from typing import Any, Final

from ._groups import ZONE_LIMIT
from ._parameters import own_parameters, references
from ._table import Table, ValueSource

# Those of the scenario are dropped, even if the file has none.
_REPLACED: Final = ("peers", "zone", "service", "caller", "left_out")
_MERGED: Final = ("hosts", "cores", "profile")
_MERGED_TABLES: Final = ("network", "settings", "workload")


def take_mesh(
    document: dict[str, Any], source: ValueSource, mesh: dict[str, Any], file: ValueSource
) -> None:
    """Put the mesh of `mesh`, a valid document without references, into `document`."""
    top = Table(source, (), document)
    parameters = own_parameters(document, source)
    own = [zone.values.get("name") for zone in top.tables("zone", limit=ZONE_LIMIT)]
    zones = [zone["name"] for zone in mesh.get("zone", ())]
    if len(own) > 1 and len(zones) < 2:
        found = f"has {len(zones)}" if zones else "has none"
        raise file.error(f"{source.label} needs two zones, and this mesh {found}", ("zone",))
    for key in _REPLACED:
        document.pop(key, None)
    for key in (*_REPLACED, *_MERGED):
        if key in mesh:
            _copy_values(document, source, mesh, file, (key,))
    for key in _MERGED_TABLES:
        for inner in mesh.get(key, ()):
            top.table(key)
            _copy_values(document.setdefault(key, {}), source, mesh[key], file, (key, inner))
    # A zone that a parameter names becomes the zone of the mesh in the same place.
    places = {name: zone for name, zone in zip(own, zones, strict=False) if name not in zones}
    used = references(document)
    document["parameters"] = {
        name: places.get(value, value) for name, value in parameters.items() if name in used
    }


def _copy_values(
    table: dict[str, Any],
    source: ValueSource,
    mesh: dict[str, Any],
    file: ValueSource,
    path: tuple[str, ...],
) -> None:
    key = path[-1]
    # A parameter of the scenario stays, so that `--set` can change it.
    if not str(table.get(key, "")).startswith("$"):
        table[key] = mesh[key]
        source.others[path] = file
