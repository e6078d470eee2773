"""Our part of Envoy's messages agrees with the whole, as xds-protos has it."""

import subprocess
import sys

import pytest

pytest.importorskip("google.protobuf")

from google.protobuf import json_format
from google.protobuf.descriptor_pb2 import FileDescriptorSet
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClass
from vendors.xds_programs import BUILD
from vendors.xds_streams import ENDPOINTS, discovering, places, read
from virtual.whole_peers import open_town

from gossamer.peers.fronts.xds._messages import POOL
from gossamer.peers.fronts.xds._schema import ENUMS, MESSAGES

TARGET = BUILD / "xds-protos"
installed = pytest.mark.skipif(not TARGET.exists(), reason="needs `make interop-own`")
pytestmark = [pytest.mark.extras, installed]

# It prints the files of some packages, each after those that it imports.
PRINT_FILES = """
import importlib, pathlib, sys
sys.path.insert(0, sys.argv[1])
from google.protobuf.descriptor_pb2 import FileDescriptorSet

files, seen = FileDescriptorSet(), set()
def add(file):
    if file.name not in seen:
        seen.add(file.name)
        for dependency in file.dependencies:
            add(dependency)
        file.CopyToProto(files.file.add())

for package in sys.argv[2:]:
    for path in pathlib.Path(sys.argv[1], *package.split(".")).glob("*_pb2.py"):
        add(importlib.import_module(f"{package}.{path.stem}").DESCRIPTOR)
sys.stdout.buffer.write(files.SerializeToString())
"""
# With fields that we do not declare, at each level that we read.
NODE = {
    "id": "web",
    "locality": {"zone": "z1", "sub_zone": "rack-1"},
    "user_agent_name": "envoy",
    "user_agent_build_version": {"version": {"major_number": 1, "patch": 2}, "metadata": {"a": 1}},
    "extensions": [{"name": "router", "category": "filters"}],
    "client_features": ["xds.config.resource-in-sotw"],
}


@pytest.fixture(scope="module")
def official():
    packages = {POOL.FindMessageTypeByName(name).file.package for name in MESSAGES}
    command = [sys.executable, "-I", "-S", "-c", PRINT_FILES, TARGET, *sorted(packages)]
    pool = DescriptorPool()
    for file in FileDescriptorSet.FromString(subprocess.check_output(command)).file:
        pool.Add(file)
    return pool


def describe(field):
    message, oneof = field.message_type, field.containing_oneof
    is_map = message and message.GetOptions().map_entry
    return {
        "number": field.number,
        "json_name": field.json_name,
        "type": (field.type, getattr(message or field.enum_type, "full_name", None)),
        "entry": is_map and [describe(each) for each in message.fields],
        "is_repeated": field.is_repeated,
        "has_presence": field.has_presence,
        "oneof": oneof and oneof.name,
    }


def test_each_field_and_value_is_envoys(official):
    for name, fields in MESSAGES.items():
        ours, theirs = (pool.FindMessageTypeByName(name) for pool in (POOL, official))
        for field in fields:
            assert describe(ours.fields_by_name[field]) == describe(theirs.fields_by_name[field])
    for name, values in ENUMS.items():
        theirs = official.FindEnumTypeByName(name).values_by_name
        assert values == {value: theirs[value].number for value in values}


@pytest.mark.parametrize("delta", [False, True])
async def test_a_request_with_other_fields_is_served(official, autojump_clock, delta):
    name = f"envoy.service.discovery.v3.{'Delta' * delta}DiscoveryRequest"
    document = {
        "node": NODE,
        "type_url": ENDPOINTS,
        "resource_names_subscribe" if delta else "resource_names": ["orders"],
        "resource_locators_subscribe" if delta else "resource_locators": [{"name": "other"}],
        "error_detail": {"code": 3, "message": "an earlier response was wrong"},
    }
    request = GetMessageClass(official.FindMessageTypeByName(name))()
    async with open_town() as town:
        peer = await town.start(1)
        peer.register("orders", port=8080)
        async with discovering(peer) as open_stream:
            stream = open_stream(delta=delta)
            await stream.send(json_format.ParseDict(document, request).SerializeToString())
            [resource] = (await stream.hear()).resources
    assert places(read(resource.resource if delta else resource)) == [(0, "", [8080])]
