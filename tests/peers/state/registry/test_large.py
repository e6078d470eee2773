"""Large instances and their family of records."""

from dataclasses import replace

import pytest
from virtual.instant_mesh import InstantMesh

from gossamer.peers.model import Registration, TooLarge
from gossamer.peers.state.records import (
    RecordRefused,
    decode_record,
    encode_record,
    parse_key,
)

SMALL = Registration(service="orders", id="one", address="10.1.0.1", port=80, ttl=30, source="http")
LARGE = replace(SMALL, metadata={f"{n:0128}": "v" * 512 for n in range(64)})
LONG = replace(SMALL, service="g" * 128 + "@@" + "é" * 512, id="i" * 1000, namespace="staging")
BOTH = pytest.mark.parametrize("wanted", [LARGE, LONG], ids=["values", "names"])


def register(mesh, at, wanted):
    mesh[at].registry.register(wanted, mesh.now)
    mesh.spread()


def shown(mesh, at, wanted=SMALL):
    return list(mesh[at].registry.lookup(wanted.full_name, all=True))


def families(mesh, owner):
    return sorted(key.partition("\n")[0] for key in mesh[owner].gossip.parts[owner].records)


@pytest.mark.parametrize(
    ("field", "fitting", "beyond"),
    [
        ("service", "s" * 128, "s" * 129),
        ("id", "i" * 256, "i" * 257),
        ("id", "€" * 197, "€" * 198),
        ("tags", [str(n) for n in range(32)], [str(n) for n in range(33)]),
        ("tags", ["t" * 128], ["t" * 129]),
        ("metadata", {str(n): "" for n in range(64)}, {str(n): "" for n in range(65)}),
        ("metadata", {"k" * 128: ""}, {"k" * 129: ""}),
        ("metadata", {"k": "v" * 1024}, {"k": "v" * 1025}),
        ("metadata", dict.fromkeys("abcdefgh", "v" * 1000), dict.fromkeys("abcdefghi", "v" * 1000)),
        ("foreign", "f" * 1536, "f" * 1537),
        ("checked", "abcdefgh", "abcdefghi"),
    ],
    ids=lambda value: str(value)[:8],
)
def test_only_an_instance_beyond_a_small_limit_is_large(field, fitting, beyond) -> None:
    mesh = InstantMesh("a", "b")
    register(mesh, "a", replace(SMALL, **{field: fitting}))
    assert families(mesh, "a") == ["i"]
    wanted = replace(SMALL, **{field: beyond})
    register(mesh, "b", wanted)
    assert families(mesh, "b") == ["xi"]
    assert mesh["a"].registry.get(wanted.service, wanted.id).owner == "b"


def test_the_small_family_refuses_a_large_record() -> None:
    mesh = InstantMesh("a")
    register(mesh, "a", SMALL)
    record = decode_record(mesh["a"].gossip.parts["a"].records["i\norders\none"])
    with pytest.raises(RecordRefused):
        decode_record(encode_record(replace(record, tags=("t" * 129,))))
    with pytest.raises(RecordRefused):
        parse_key(f"i\n{'s' * 129}\none")


def test_every_later_version_reads_a_recorded_large_instance() -> None:
    value = bytes.fromhex(
        "8401666f7264657273636f6e65585d8e01056255506831302e302e302e3518509821616161626163"
        "616461656166616761686169616a616b616c616d616e616f61706171617261736174617561766177"
        "61786179617a61416142614361446145614661478001f6f60101f600"
    )
    assert parse_key("xi\n6d1688599e6382f8e88ddbac64902051", value) == ("orders", "one")
    assert len(decode_record(value).tags) == 33
    with pytest.raises(RecordRefused):
        parse_key("xi\n" + "0" * 32, value)


def test_an_instance_that_grows_and_shrinks_has_one_record() -> None:
    mesh = InstantMesh("a", "b")
    for wanted, family in ((SMALL, "i"), (LARGE, "xi"), (SMALL, "i")):
        register(mesh, "a", wanted)
        assert families(mesh, "a") == [family]
        assert [each.metadata for each in shown(mesh, "b")] == [wanted.metadata or {}]


def test_an_instance_is_never_missing_while_it_grows() -> None:
    mesh = InstantMesh("a", "b")
    register(mesh, "a", SMALL)
    seen = []
    with mesh["b"].registry.subscribe("orders", lambda _: seen.append(len(shown(mesh, "b")))):
        for tags in (["t" * 129], [], ["t" * 500], ["t" * 120]):
            register(mesh, "a", replace(SMALL, tags=tags))
    assert seen == [1] * 4


@BOTH
def test_another_peer_overrides_reports_and_removes(wanted) -> None:
    mesh = InstantMesh("a", "b", "c")
    names = wanted.full_name, wanted.id
    register(mesh, "a", wanted)
    mesh["b"].registry.set_status(*names, "OUT_OF_SERVICE", by="me", now=mesh.now)
    mesh["b"].registry.report(*names, "DOWN", now=mesh.now)
    mesh.run(15)
    assert families(mesh, "b") == []
    assert [(each.status, each.own_status) for each in shown(mesh, "c", wanted)] == [
        ("OUT_OF_SERVICE", "DOWN")
    ]
    mesh["b"].registry.deregister(*names, mesh.now)
    mesh.spread()
    assert shown(mesh, "c", wanted) == []
    assert "xi" not in families(mesh, "a")


@BOTH
def test_heartbeats_at_another_peer_keep_it_when_its_owner_dies(wanted) -> None:
    mesh = InstantMesh("a", "b")
    register(mesh, "a", wanted)
    mesh.kill("a")
    for _ in range(6):
        mesh["b"].registry.heartbeat(wanted.full_name, wanted.id, mesh.now)
        mesh.run(10)
    assert [each.owner for each in shown(mesh, "b", wanted)] == ["b"]


@BOTH
def test_a_permanent_one_is_taken_over(wanted) -> None:
    mesh = InstantMesh("a", "b")
    register(mesh, "a", replace(wanted, ttl=None, permanent=True))
    mesh.start("a")
    mesh.kill("a")
    mesh.run(30)
    assert [each.owner for each in shown(mesh, "b", wanted)] == ["b"]


@BOTH
def test_a_restarted_owner_resumes_it(wanted) -> None:
    mesh = InstantMesh("a", "b")
    register(mesh, "a", wanted)
    mesh.start("a")
    mesh.run(2)
    assert families(mesh, "a") == ["xi"]


def test_a_change_cannot_exceed_the_limit_with_the_fields_that_it_keeps() -> None:
    mesh = InstantMesh("a")
    register(mesh, "a", replace(SMALL, foreign="f" * 20_000))
    with pytest.raises(TooLarge, match="the limit is 57344"):
        register(mesh, "a", shown(mesh, "a")[0].change(metadata=LARGE.metadata))


@pytest.mark.long
@pytest.mark.parametrize(
    "wanted", [LONG, replace(SMALL, namespace="staging")], ids=["long", "staging"]
)
def test_the_loss_of_a_service_of_any_name_can_be_accepted(wanted) -> None:
    mesh = InstantMesh(*"abcde")
    register(mesh, "e", replace(wanted, ttl=None))
    mesh.kill("d", "e")
    mesh.run(30)
    assert shown(mesh, "b", wanted)
    mesh["a"].registry.accept_loss(wanted.full_name, mesh.now)
    mesh.spread()
    assert not shown(mesh, "b", wanted)
