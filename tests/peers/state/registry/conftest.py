import pytest
from virtual.instant_mesh import InstantMesh


@pytest.fixture
def mesh() -> InstantMesh:
    """Return a mesh of five peers."""
    return InstantMesh("a", "b", "c", "d", "e")
