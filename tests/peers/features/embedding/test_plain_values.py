"""Instances are ordinary values for `json`, `asdict` and web frameworks, and stay read-only."""

import copy
import json
import pickle
from dataclasses import FrozenInstanceError, asdict, dataclass, replace

import pytest
import trio
import trio.testing
from virtual.whole_regions import open_regions

from gossamer import Instance, Override


async def _instances_of_every_origin():
    async with open_regions(eu=1, us=1) as world:
        [eu], [us] = world["eu"], world["us"]
        for peer in eu, us:
            peer.register("web", port=80, id="1", metadata={"team": "a"}, ports={"grpc": 81})
            peer.set_status("web", "1", "DOWN", expires=600)
        overridden = eu.find("web", "1")
        assert overridden.override.tail
        eu.begin_maintenance()
        await trio.sleep(3)
        drained, remote = eu.lookup("web", region="*", all=True)
    copies = Instance.from_json(drained.to_json()), pickle.loads(pickle.dumps(drained))
    return [overridden, drained, remote, *copies]


@pytest.fixture(scope="module")
def instances():
    return trio.run(_instances_of_every_origin, clock=trio.testing.MockClock(autojump_threshold=0))


def as_json(instances):
    return json.loads(json.dumps(list(map(asdict, instances))))


def test_instances_become_json(instances):
    for instance, document in zip(instances, as_json(instances), strict=True):
        assert json.dumps([instance.metadata, instance.ports]) == '[{"team": "a"}, {"grpc": 81}]'
        assert document["metadata"] == {"team": "a"}
        assert document["override"]["expires_at"] == instance.override.expires_at


@pytest.mark.parametrize(
    ("method", "arguments"),
    [
        ("__setitem__", ["team", "b"]),
        ("__delitem__", ["team"]),
        ("__ior__", [{"team": "b"}]),
        ("update", [{"team": "b"}]),
        ("setdefault", ["other", "b"]),
        ("pop", ["team"]),
        ("popitem", []),
        ("clear", []),
    ],
)
def test_only_copies_of_mappings_can_be_changed(instances, method, arguments):
    for instance in instances:
        for mapping in instance.metadata, instance.ports:
            with pytest.raises(TypeError, match="read-only"):
                getattr(mapping, method)(*arguments)
        for mapping in asdict(instance)["metadata"], copy.copy(instance.metadata):
            getattr(mapping, method)(*arguments)
        assert instance.metadata == {"team": "a"}


def test_an_override_keeps_its_tail():
    override = Override("DOWN", None, "ann", 1.0, b"\x81\x01")
    for copied in replace(override), copy.deepcopy(override), pickle.loads(pickle.dumps(override)):
        assert (copied.tail, copied, hash(copied)) == (b"\x81\x01", override, hash(override))
    assert override != replace(override, tail=b"") == Override("DOWN", None, "ann", 1.0)
    with pytest.raises(FrozenInstanceError):
        override.tail = b""


def test_a_subclass_of_override_keeps_the_tail():
    @dataclass(frozen=True)
    class Noted(Override):
        note: str = ""

        def __post_init__(self):
            assert self.note

    noted = replace(Noted("DOWN", None, "ann", 1.0, b"\x81\x01", None, "disk"), by="bob")
    assert (noted.tail, noted.note) == (b"\x81\x01", "disk")
    assert "tail" not in asdict(noted)


@pytest.mark.extras
def test_msgspec_decodes_instances(instances):
    import msgspec

    documents = as_json(instances)
    decoded = msgspec.json.Decoder(list[Instance]).decode(json.dumps(documents))
    assert decoded == msgspec.convert(documents, list[Instance])
    assert as_json(decoded) == documents
    assert {each.override.tail for each in decoded} == {b""}
    assert "tail" not in msgspec.json.schema(Instance)["$defs"]["Override"]["properties"]


@pytest.mark.extras
def test_a_flask_view_returns_instances(instances):
    from flask import Flask

    app = Flask(__name__)
    app.get("/")(lambda: instances)
    assert app.test_client().get("/").json == as_json(instances)


@pytest.mark.extras
@pytest.mark.parametrize("model", [None, list[Instance]], ids=["plain", "typed"])
async def test_a_fastapi_view_returns_instances(instances, model):
    import httpx
    from fastapi import FastAPI

    app = FastAPI()
    app.get("/", response_model=model)(lambda: instances)
    async with httpx.AsyncClient(transport=httpx.ASGITransport(app)) as client:
        assert (await client.get("http://app/")).json() == as_json(instances)
        assert (await client.get("http://app/openapi.json")).status_code == 200
