"""A stand-in for Nacos 3.2.0, which has only the paths of version 3.

No real server of that version was recorded. The responses follow the recordings of 3.0.3, and its
`CatalogServiceV2Impl`, `InstanceListForm` and `ServiceUtil`.
"""

from contextlib import contextmanager
from hashlib import md5
from urllib.parse import parse_qsl, urlsplit

from vendors.recorded_nacos import TOKEN, recorded_nacos


def _success(data):
    return 200, {"code": 0, "message": "success", "data": data}


class Nacos32:
    """Its services and configurations, by group and name; all paths need a login."""

    def __init__(self, missing_status):
        self.services, self.texts = {}, {}
        self.removed = set()
        """Further paths that it lacks."""
        self.asked = []
        self._missing = missing_status, {"error": "No endpoint"}

    def add(self, group, name, ip, **fields):
        host = {"ip": ip, "port": 80, "healthy": True, "enabled": True, "clusterName": "DEFAULT"}
        self.services.setdefault((group, name), []).append(host | fields)

    def answer(self, target, form, token):
        url = urlsplit(target)
        path, query = url.path.removeprefix("/nacos/"), dict(parse_qsl(url.query))
        self.asked.append(path)
        if path == "v3/auth/user/login":
            return 200, {"accessToken": TOKEN}
        handler = {
            "v3/admin/ns/service/list": self._list_services,
            "v3/admin/ns/service": self._describe,
            "v3/admin/ns/instance/list": self._list_for_operators,
            "v3/client/ns/instance/list": self._list_for_clients,
            "v3/admin/cs/config/list": self._list_texts,
            "v3/client/cs/config": self._read_text,
        }.get(path)
        if handler is None or path in self.removed:
            return self._missing
        return handler(query) if token == f"Bearer {TOKEN}" else (403, {"error": "Forbidden"})

    def _list_services(self, query):
        found = [each for each in self.services if query.get("groupNameParam", "") in each[0]]
        return _success(
            {"pageItems": [{"groupName": group, "name": name} for group, name in found]}
        )

    def _hosts(self, query):
        return self.services.get((query["groupName"], query["serviceName"]), [])

    def _in_cluster(self, query):
        cluster = query.get("clusterName", "DEFAULT")
        return [host for host in self._hosts(query) if host["clusterName"] == cluster]

    def _describe(self, query):
        return _success({"clusterMap": {host["clusterName"]: {} for host in self._hosts(query)}})

    def _list_for_operators(self, query):
        hosts = self._in_cluster(query)
        return _success(hosts) if hosts else (404, {"data": "cluster is not found!"})

    def _list_for_clients(self, query):
        """Each service has reached its protect threshold."""
        hosts = self._in_cluster(query)
        return _success([host | {"healthy": True} for host in hosts if host["enabled"]])

    def _list_texts(self, _query):
        items = [
            {"groupName": group, "dataId": name, "md5": md5(text.encode()).hexdigest()}
            for (group, name), text in self.texts.items()
        ]
        return _success({"pageItems": items})

    def _read_text(self, query):
        text = self.texts.get((query["groupName"], query["dataId"]))
        if text is None:
            return 200, {"code": 20004, "message": "resource not found", "data": None}
        return _success({"content": text, "contentType": "yaml"})


@contextmanager
def nacos_3_2(missing_status):
    """Serve on loopback until the block ends; yield the server and its HOST:PORT."""
    server = Nacos32(missing_status)
    with recorded_nacos("3.0.3", first=server.answer) as address:
        yield server, address
