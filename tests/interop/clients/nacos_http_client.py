"""A service with nacos-sdk-python 0.1, for tests.

    nacos_http_client.py '{"service": …, "port": …, "setting": …, "servers": […], …}'

It does the same as ../java/nacos-client, and keeps its files in `directory`.
"""

import json
import os
import sys
from typing import Any

from nacos import NacosClient  # type: ignore[import-not-found]
from nacos.listener import SubscribeListener  # type: ignore[import-not-found]


class Service:
    """An instance that prints what it knows after each change."""

    def __init__(
        self,
        service: str,
        port: int,
        setting: str,
        servers: list[str],
        directory: str,
        password: str,
    ) -> None:
        account = {"username": "nacos", "password": password} if password else {}
        self._client = NacosClient(",".join(servers), logDir=directory, **account)
        self._client.set_options(snapshot_base=directory)
        self._service = service
        self._setting = setting
        # Without a name, this client registers in a cluster that it calls "None".
        self._instance = {"ip": "127.0.0.1", "port": port, "cluster_name": "DEFAULT"}
        self._content: str | None = None

    def start(self) -> None:
        """Register, and follow the service and the setting."""
        self._register("1")
        self._client.subscribe(SubscribeListener(self._show, "it"), 1, self._service)
        self._client.add_config_watcher(self._setting, "DEFAULT_GROUP", self._read)
        self._show()

    def change(self, version: str) -> None:
        """Register another version, and publish it as the setting."""
        self._register(version)
        self._client.publish_config(self._setting, "DEFAULT_GROUP", version)

    def stop(self) -> None:
        """Deregister, and end the program, whose threads would go on."""
        # The client stops its heartbeats only afterwards, and one in flight registers it again.
        for heartbeats in self._client.heartbeats.values():
            heartbeats.stop()
            heartbeats.join()
        self._client.remove_naming_instance(self._service, **self._instance)
        self._client.process_mgr.shutdown()
        os._exit(0)

    def _register(self, version: str) -> None:
        self._client.add_naming_instance(
            self._service, **self._instance, metadata={"version": version}, heartbeat_interval=5
        )

    def _read(self, changed: dict[str, Any]) -> None:
        self._content = changed["content"]
        self._show()

    def _show(self, *_: object) -> None:
        found = self._client.list_naming_instance(self._service, healthy_only=True)["hosts"]
        versions = {f"{each['ip']}:{each['port']}": each["metadata"]["version"] for each in found}
        sys.stdout.write(f"{json.dumps({'instances': versions, 'setting': self._content})}\n")
        sys.stdout.flush()


if __name__ == "__main__":
    own = Service(**json.loads(sys.argv[1]))
    own.start()
    for line in sys.stdin:
        own.change(line.strip())
    own.stop()
