"""A peer has the same methods on trio, in threads and on asyncio."""

import inspect

import pytest

from gossamer.asyncio import AsyncioPeer, AsyncioWatch
from gossamer.peers import KeyActions, KeyValues, Peer, ThreadedPeer, Watch
from gossamer.peers.model.api import KEY_VALUES, MESH_KEYS, PEER, Operations
from gossamer.peers.sdk.embedding import PeerMethods, ThreadedWatch

# Only fronts use these, and they run on the peer's own event loop.
OF_FRONTS = {
    "silence",
    "ejected",
    "set_aside",
    "each_member",
    "own",
    "ended",
    "emptied",
    "securing",
    "set_maintenance",
    "each_service",
    "peek",
    "names_at",
    "broadcast_to",
    "watch_names",
    "watch_regions",
    "reasons_of",
}
# Methods that only one form has, with the reason.
BESIDES = {
    # `close` ends the thread of a peer that has no block; web helpers take only these forms.
    ThreadedPeer: {"close", "is_listed"},
    AsyncioPeer: {"is_listed"},
}
FORMS = [ThreadedPeer, AsyncioPeer]


def public(kind: type) -> set[str]:
    return {name for name in dir(kind) if not name.startswith("_")}


@pytest.mark.parametrize(
    ("kind", "rows"),
    [(Peer, PEER), (KeyValues, KEY_VALUES), (KeyActions, MESH_KEYS)],
)
def test_every_operation_has_a_row_in_the_table(kind: type, rows: Operations) -> None:
    """An operation without a row is missing in threads and over HTTP."""
    methods = {name for name in public(kind) if callable(getattr(kind, name))}
    assert methods - set(rows) == set(), "peers/model/api/_operation_rules.py needs a row for these"
    assert set(rows) <= public(kind), "these rows have no operation"


@pytest.mark.parametrize("form", FORMS)
def test_every_form_has_every_method_of_a_peer(form: type[PeerMethods]) -> None:
    """A new method of `Peer` needs one line in `PeerMethods`; then all forms have it."""
    expected = public(Peer) - OF_FRONTS | {"config"}
    missing = sorted(expected - public(form))
    assert not missing, (
        f"peers/sdk/embedding/_peer_methods.py needs a line in PeerMethods for {missing}"
    )
    assert public(form) - expected == BESIDES[form]


@pytest.mark.parametrize("form", [ThreadedWatch, AsyncioWatch])
def test_every_form_has_every_method_of_a_watch(form: type) -> None:
    """Only `take` is missing: the forms use it themselves."""
    assert public(form) == public(Watch) - {"take"}


@pytest.mark.long
@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("name", sorted(public(Peer) - OF_FRONTS))
def test_methods_take_the_same_arguments(name: str, form: type[PeerMethods]) -> None:
    """The defaults are the same too, and `help` has a text.

    Methods that wait also take a timeout, unless they have one of their own.
    """
    here, there = getattr(Peer, name), getattr(form, name)
    if not inspect.isfunction(here):
        assert isinstance(there, property)
        return
    assert inspect.getdoc(there)
    taken = dict(inspect.signature(there).parameters)
    expected = inspect.signature(here).parameters
    if inspect.iscoroutinefunction(here) and "timeout" not in expected:
        assert taken.pop("timeout").default is None
    assert list(taken)[1:] == list(expected)[1:]
    for parameter, kind in list(expected.items())[1:]:
        assert (taken[parameter].default, taken[parameter].kind) == (kind.default, kind.kind)
