"""The requests of Nacos' clients over gRPC: each type has one answer."""

from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any, NamedTuple

from gossamer.peers.fronts.nacos.codec import DEFAULT_GROUP, BadParam, refused, setting_key
from gossamer.peers.model import BadInput, GossamerError, TooLarge
from gossamer.peers.model.api import Catalog
from gossamer.peers.system.grpc import GrpcCall
from gossamer.peers.system.http import HttpError, Pacer, current_caller, shorten, take_turn
from gossamer.peers.system.process import UNSAVED, Acknowledge

from ._config_routes import check_kept
from ._config_store import CAS_FAILED, ConfigStore
from ._grpc_clients import Client, Clients, Followed, RequiredScope, Unregistered, connection_id
from ._grpc_payload import SMALL_BYTES, Malformed, Oversized, read_envelope, write_payload
from ._long_json import encode_in_steps
from ._naming import Naming, Service
from ._requests import agreed_namespace, read_clusters, read_service, reading

Fields = Mapping[str, Any]
Answer = dict[str, object]


class _Request(NamedTuple):
    client: Client
    fields: Fields
    token: str

    def require(self, verb: str, name: str) -> RequiredScope:
        """Raise 401 or 403 if the caller lacks a scope; the result is for later checks."""
        current_caller().require(verb, name)
        return RequiredScope(self.token, verb, name)

    def reading(self, namespace: str) -> RequiredScope:
        return self.require(*reading(namespace))


_NO_CONFIGURATION = {
    "resultCode": 500, "errorCode": 300, "message": "config data not exist",
    "lastModified": 0, "beta": False, "success": False,
}  # fmt: skip
_NAMESPACE_FIELDS = ("namespace", "tenant", "namespaceId")
_STARTING = 300, "Server is starting,please try later."
# Requests whose answers clients would put in place of their copies.
_READS = frozenset({
    "SubscribeServiceRequest", "ServiceQueryRequest", "ServiceListRequest", "ConfigQueryRequest",
    "ConfigBatchListenRequest",
})  # fmt: skip


class Requests:
    """Answers requests with the services and configurations of the mesh."""

    def __init__(
        self,
        catalog: Catalog,
        naming: Naming,
        settings: ConfigStore,
        clients: Clients,
        acknowledge: Acknowledge | None,
    ) -> None:
        self._acknowledge = acknowledge
        self._catalog = catalog
        self._naming = naming
        self._settings = settings
        self._clients = clients
        self._table: dict[str, tuple[str, Callable[[_Request], Awaitable[Answer]]]] = {
            "InstanceRequest": ("InstanceResponse", self._register),
            "BatchInstanceRequest": ("BatchInstanceResponse", self._replace),
            "PersistentInstanceRequest": ("InstanceResponse", self._persist),
            "SubscribeServiceRequest": ("SubscribeServiceResponse", self._subscribe),
            "ServiceQueryRequest": ("QueryServiceResponse", self._show),
            "ServiceListRequest": ("ServiceListResponse", self._list),
            "ConfigQueryRequest": ("ConfigQueryResponse", self._get),
            "ConfigPublishRequest": ("ConfigPublishResponse", self._publish),
            "ConfigRemoveRequest": ("ConfigRemoveResponse", self._remove),
            "ConfigBatchListenRequest": ("ConfigChangeBatchListenResponse", self._listen),
        }

    async def answer(self, call: GrpcCall, message: bytes) -> bytes:
        """Return the answer to a request; errors are answers too."""
        kind, endpoint = "ErrorResponse", "a gRPC request"

        def refuse(code: int, sentence: str) -> bytes:
            call.note_refusal(endpoint, str(code), sentence)
            return write_payload(kind, _error(code, sentence))

        try:
            envelope = read_envelope(message)
            endpoint = envelope.type
            if len(envelope.body) > SMALL_BYTES:
                kind = self._table.get(envelope.type, (kind,))[0]
                caller = call.identify(envelope.token())
                if not caller.scopes:
                    raise caller.refuse("This needs a token; send one.")
                await take_turn()
                kind = "ErrorResponse"
            payload = envelope.open()
            if payload.type == "ServerCheckRequest":
                kind, fields = self._check(call)
                return write_payload(kind, _success(fields))
            client = await self._clients.find(call)
            client.hear(payload)
            if payload.type == "HealthCheckRequest":
                return write_payload("HealthCheckResponse", _success({}))
            if payload.type not in self._table:
                return refuse(302, "RequestHandler Not Found")
            if payload.type in _READS and not self._catalog.condition().answers:
                return write_payload(kind, _error(*_STARTING))
            kind, act = self._table[payload.type]
            client.identify(token := payload.token())
            answer, headers = await self._act_safely(act, _Request(client, payload.fields, token))
            return write_payload(kind, await encode_in_steps(answer, Pacer()), headers)
        except Oversized as error:
            return refuse(400, str(error))
        except Malformed:
            return refuse(502, "Nacos deserialize failed.")
        except Unregistered as error:
            return write_payload("ErrorResponse", _error(301, str(error)))
        except HttpError as error:
            return refuse(403, str(error))
        except BadParam as error:
            return refuse(400, f"Param check invalid:{error}")
        except (BadInput, TooLarge) as error:
            return refuse(400, str(error))
        except GossamerError as error:
            if error.field is not None:  # such as a limit that the peer has reached
                return refuse(500, str(error))
            return write_payload(kind, _error(500, str(error)))

    async def _act_safely(
        self, act: Callable[[_Request], Awaitable[Answer]], request: _Request
    ) -> tuple[Answer, Mapping[str, str]]:
        """Return an answer when its changes are safe, or with the header that marks them."""
        acknowledgement = None if self._acknowledge is None else self._acknowledge()
        answer = _success(await act(request))
        if acknowledgement is None or not acknowledgement.is_due or await acknowledgement.wait():
            return answer, {}
        return answer, {UNSAVED: "true"}

    def _check(self, call: GrpcCall) -> tuple[str, Answer]:
        found = self._catalog.condition()
        if not found.answers or found.leaving:
            return "ErrorResponse", _error(*_STARTING)
        said = {"connectionId": connection_id(call), "supportAbilityNegotiation": True}
        return "ServerCheckResponse", said

    # Services

    async def _register(self, request: _Request) -> Answer:
        fields = request.fields
        service, wanted = _service(fields), _object(fields, "instance")
        if fields.get("type") not in ("registerInstance", "deregisterInstance"):
            raise BadInput("type", f"Unsupported request type {shorten(_text(fields, 'type'))}")
        await self._hold(request, service, [wanted] if fields["type"] == "registerInstance" else [])
        return {"type": fields["type"]}

    async def _persist(self, request: _Request) -> Answer:
        fields = request.fields
        service, wanted = _service(fields), {**_object(fields, "instance"), "ephemeral": False}
        request.require("register", service.in_registry())
        if fields.get("type") == "registerInstance":
            self._naming.register(service, wanted, holder=None)
        else:
            self._naming.deregister(service, wanted, holder=None)
        return {"type": _text(fields, "type") or None}

    async def _replace(self, request: _Request) -> Answer:
        fields = request.fields
        await self._hold(request, _service(fields), _objects(fields, "instances"))
        return {"type": _text(fields, "type") or None}

    async def _hold(self, request: _Request, service: Service, wanted: list[Fields]) -> None:
        """Register instances in place of all others that the connection has of a service."""
        client, name, pacer = request.client, service.in_registry(), Pacer()
        client.registered[name] = request.require("register", name)
        found = ({**each, "ephemeral": True} for each in wanted)
        try:
            for _ in self._naming.replacing(service, found, holder=client.holder):
                await pacer.step()
                client.check_open()  # else nothing would end the further ones
        finally:
            if not self._naming.holds(client.holder, service):
                client.registered.pop(name, None)

    async def _subscribe(self, request: _Request) -> Answer:
        client, fields, _ = request
        service, clusters = _service(fields), read_clusters(_text(fields, "clusters"))
        right, key = request.reading(service.namespace), (service, clusters)
        found = self._naming.show(service, clusters=clusters)
        if fields.get("subscribe"):
            notify = partial(self._notify, *key)
            one = Followed(client, "NotifySubscriberRequest", right, notify, key)
            changed = partial(self._clients.services.add, one)
            client.follow(key, one, partial(self._naming.subscribe, service, changed))
            if found["hosts"]:
                changed()  # clients wait for a push, even after this answer
        else:
            client.leave(key)
        return {"message": "success", "serviceInfo": found}

    def _notify(self, service: Service, clusters: str) -> Answer:
        return {"serviceInfo": self._naming.show(service, clusters=clusters), "module": "naming"}

    async def _show(self, request: _Request) -> Answer:
        fields = request.fields
        service, clusters = _service(fields), read_clusters(_text(fields, "cluster"))
        request.reading(service.namespace)
        healthy = bool(fields.get("healthyOnly"))
        return {"serviceInfo": self._naming.show(service, clusters=clusters, healthy_only=healthy)}

    async def _list(self, request: _Request) -> Answer:
        fields = request.fields
        namespace, group = _namespace(fields), _text(fields, "groupName") or DEFAULT_GROUP
        request.reading(namespace)
        page, size = _number(fields, "pageNo"), _number(fields, "pageSize")
        total, names = self._naming.names(namespace, group, page=page, size=size)
        return {"count": total, "serviceNames": names}

    # Configurations

    async def _get(self, request: _Request) -> Answer:
        found = self._settings.get(*_place(request.fields))
        if found is None:
            return _NO_CONFIGURATION
        return {
            "content": found.content,
            "encryptedDataKey": "",
            "contentType": found.type,
            "md5": found.md5,
            "lastModified": found.modified_ms,
            "beta": False,
        }

    async def _publish(self, request: _Request) -> Answer:
        fields = request.fields
        more = _object(fields, "additionMap") if fields.get("additionMap") else {}
        check_kept(more)
        place, content, kind = _place(fields), _text(fields, "content"), _text(more, "type")
        cas = _text(fields, "casMd5")
        if not cas.strip():
            self._settings.publish(*place, content, type=kind)
        elif not await self._settings.publish_if(*place, content, type=kind, cas_md5=cas):
            return _error(500, CAS_FAILED)
        return {}

    async def _remove(self, request: _Request) -> Answer:
        place = _place(request.fields)
        request.require("kv", f"write:{setting_key(*place)}")
        if not request.fields.get("tag"):  # else it means a text for some clients, and none exists
            self._settings.remove(*place)
        return {}

    async def _listen(self, request: _Request) -> Answer:
        client, fields, _ = request
        pacer, namespace = Pacer(), _namespace(fields)
        # All are checked before the first one is followed.
        wanted = []
        for each in _objects(fields, "configListenContexts"):
            place = _place(each, namespace)
            key = setting_key(*place)
            if fields.get("listen"):
                wanted.append((key, place, request.require("kv", f"read:{key}"), each))
            else:
                client.leave(key)
            await pacer.step()
        client.check_capacity({key for key, *_ in wanted})
        changed = []
        for key, place, right, each in wanted:
            one = _Setting(client, right, self._settings, place)
            follow = partial(self._clients.settings.add, one)
            client.follow(key, one, partial(self._settings.subscribe, *place, follow))
            if self._settings.differs(*place, each.get("md5")):
                changed.append({name: each.get(name) for name in ("group", "dataId", "tenant")})
            await pacer.step()
        return {"changedConfigs": changed}


class _Setting(Followed):
    """A configuration that a client follows."""

    def __init__(
        self,
        client: Client,
        right: RequiredScope,
        settings: ConfigStore,
        place: tuple[str, str, str],
    ) -> None:
        super().__init__(client, "ConfigChangeNotifyRequest", right, self._notify)
        self._settings = settings
        self._place = place
        self.known = settings.digest(*place)
        """The md5 of the text that the client has, or has been told to fetch."""

    def _notify(self) -> Answer | None:
        """Return a push without the content, for which the client then asks."""
        digest = self._settings.digest(*self._place)
        if digest == self.known and self.is_answered:
            return None  # the same text again
        self.known = digest
        tenant, group, data_id = self._place
        return {"dataId": data_id, "group": group, "tenant": tenant, "module": "config"}


def _success(fields: Answer) -> Answer:
    return {"resultCode": 200, "errorCode": 0, "success": True, **fields}


def _error(code: int, sentence: str) -> Answer:
    return {"resultCode": 500, "errorCode": code, "message": sentence, "success": False}


def _text(fields: Fields, name: str) -> str:
    """Return a text; clients also write null for an empty one."""
    value = fields.get(name)
    if isinstance(value, list | dict):
        raise BadParam(name, f"Param '{name}' is illegal, it should be a string.")
    return "" if value is None else str(value)


def _namespace(fields: Fields, outer: str = "") -> str:
    """Return the one namespace of a request, or of a part of a request that has `outer`."""
    return agreed_namespace(
        [_text(fields, name) for name in _NAMESPACE_FIELDS if name in fields], outer
    )


def _number(fields: Fields, name: str) -> int:
    value = fields.get(name)
    if not isinstance(value, int) or value < 0:
        raise BadParam(name, f"Param '{name}' is illegal, it should be a number.")
    return value


def _service(fields: Fields) -> Service:
    if "@@" in _text(fields, "serviceName"):
        raise refused("serviceName")
    names = {name: _text(fields, name) for name in ("groupName", "serviceName")}
    return read_service({**names, "namespaceId": _namespace(fields)})


def _object(fields: Fields, name: str) -> Fields:
    found = fields.get(name)
    if not isinstance(found, dict):
        raise BadInput(name, f"{name.capitalize()} can not be null.")
    return found


def _objects(fields: Fields, name: str) -> list[Fields]:
    found = fields.get(name)
    if not isinstance(found, list) or not all(isinstance(each, dict) for each in found):
        raise BadInput(name, f"{name.capitalize()} can not be null.")
    return found


def _place(fields: Fields, outer: str = "") -> tuple[str, str, str]:
    return _namespace(fields, outer), _text(fields, "group"), _text(fields, "dataId")
