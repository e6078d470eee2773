"""The classes of Envoy's messages, built from `_schema.py` in a descriptor pool of their own.

The generated classes would come with xds-protos, which overwrites files of OpenTelemetry and of
Google's packages. And protobuf's default pool may hold a program's own copy of these messages.
"""

import re
from collections import defaultdict
from functools import partial
from graphlib import TopologicalSorter
from typing import Any, Final

from google.protobuf import any_pb2, duration_pb2, json_format, struct_pb2, wrappers_pb2
from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClass

from ._schema import ENUMS, MESSAGES, Field

_WELL_KNOWN: Final = [each.DESCRIPTOR for each in (any_pb2, duration_pb2, struct_pb2, wrappers_pb2)]


def _split(full_name: str) -> tuple[str, list[str]]:
    """Return the package of a type, and its name behind those of the messages that contain it."""
    package, names = re.split(r"\.(?=[A-Z])", full_name, maxsplit=1)
    return package, names.split(".")


class _Files:
    """The schema as protobuf wants it: one file for each package, named like that."""

    def __init__(self) -> None:
        self.by_name: dict[str, Any] = {
            file.name: FileDescriptorProto.FromString(file.serialized_pb) for file in _WELL_KNOWN
        }
        self._file_of = {
            message.full_name: file.name
            for file in _WELL_KNOWN
            for message in file.message_types_by_name.values()
        }
        self._file_of |= {name: _split(name)[0] for name in (*MESSAGES, *ENUMS)}
        self.imports = defaultdict[str, set[str]](set)
        for full_name, fields in MESSAGES.items():
            package, names = _split(full_name)
            message = self._find_or_add(package, names)
            for name, field in fields.items():
                self._add_field(message, full_name, name, field)
        for full_name, values in ENUMS.items():
            package, (*outer, name) = _split(full_name)
            numbered = [{"name": value, "number": number} for value, number in values.items()]
            self._find_or_add(package, outer).enum_type.add(name=name, value=numbered)

    def _find_or_add(self, package: str, names: list[str]) -> Any:
        """Return a message; without names, the file."""
        new = FileDescriptorProto(name=package, package=package, syntax="proto3")
        parent = self.by_name.setdefault(package, new)
        children = parent.message_type
        for name in names:
            found = [each for each in children if each.name == name]
            parent = found[0] if found else children.add(name=name)
            children = parent.nested_type
        return parent

    def _add_field(self, message: Any, full_name: str, name: str, field: Field) -> None:
        kind = self._describe_type(field.type, _split(full_name)[0])
        if field.label == "map":
            entry = message.nested_type.add(name=f"{name.title().replace('_', '')}Entry")
            entry.options.map_entry = True
            entry.field.add(name="key", number=1, label="LABEL_OPTIONAL", type="TYPE_STRING")
            entry.field.add(name="value", number=2, label="LABEL_OPTIONAL", **kind)
            kind = {"type": "TYPE_MESSAGE", "type_name": f".{full_name}.{entry.name}"}
        label = "LABEL_REPEATED" if field.label else "LABEL_OPTIONAL"
        added = message.field.add(name=name, number=field.number, label=label, **kind)
        if field.oneof:
            if all(each.name != field.oneof for each in message.oneof_decl):
                message.oneof_decl.add(name=field.oneof)
            added.oneof_index = [each.name for each in message.oneof_decl].index(field.oneof)

    def _describe_type(self, name: str, importer: str) -> dict[str, Any]:
        if name.islower():
            return {"type": FieldDescriptorProto.Type.Value(f"TYPE_{name.upper()}")}
        [full_name] = [each for each in self._file_of if each.endswith(f".{name}")]
        self.imports[importer] |= {self._file_of[full_name]} - {importer}
        kind = "TYPE_ENUM" if full_name in ENUMS else "TYPE_MESSAGE"
        return {"type": kind, "type_name": f".{full_name}"}


def _build_pool() -> Any:
    pool, files = DescriptorPool(), _Files()
    order = TopologicalSorter({name: files.imports[name] for name in files.by_name})
    for name in order.static_order():
        files.by_name[name].dependency.extend(sorted(files.imports[name]))
        pool.Add(files.by_name[name])
    return pool


POOL: Final = _build_pool()
MessageToDict = partial(json_format.MessageToDict, descriptor_pool=POOL)
ParseDict = partial(json_format.ParseDict, descriptor_pool=POOL)


def _message(full_name: str) -> Any:
    return GetMessageClass(POOL.FindMessageTypeByName(full_name))


Packed = _message("google.protobuf.Any")
Cluster = _message("envoy.config.cluster.v3.Cluster")
ClusterLoadAssignment = _message("envoy.config.endpoint.v3.ClusterLoadAssignment")
DeltaDiscoveryRequest = _message("envoy.service.discovery.v3.DeltaDiscoveryRequest")
DeltaDiscoveryResponse = _message("envoy.service.discovery.v3.DeltaDiscoveryResponse")
DiscoveryRequest = _message("envoy.service.discovery.v3.DiscoveryRequest")
DiscoveryResponse = _message("envoy.service.discovery.v3.DiscoveryResponse")
HttpConnectionManager = _message(
    "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager"
)
HttpProtocolOptions = _message("envoy.extensions.upstreams.http.v3.HttpProtocolOptions")
Listener = _message("envoy.config.listener.v3.Listener")
Node = _message("envoy.config.core.v3.Node")
PreviousHostsPredicate = _message(
    "envoy.extensions.retry.host.previous_hosts.v3.PreviousHostsPredicate"
)
PreviousPrioritiesConfig = _message(
    "envoy.extensions.retry.priority.previous_priorities.v3.PreviousPrioritiesConfig"
)
RouteConfiguration = _message("envoy.config.route.v3.RouteConfiguration")
Router = _message("envoy.extensions.filters.http.router.v3.Router")
UpstreamTlsContext = _message("envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext")
VirtualHost = _message("envoy.config.route.v3.VirtualHost")
