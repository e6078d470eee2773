"""Gateways and xDS clients on the virtual clock, each with the pools that it holds."""

import trio
from vendors.xds_streams import ENDPOINTS, read

from gossamer.cli.gateways._pools import Pools, PoolUncertain


class Gateway:
    """The pools of `render`, updated as `ServiceWatch` does."""

    def __init__(self):
        self._pools = Pools()

    def pool(self, peer, service):
        """Return the IP addresses of a pool; None if nothing would be written."""
        removals = self._pools.removals
        for topic in (service, None):
            since = removals.cursors.get(topic)
            for event in peer.events(service=topic, kind=None if topic else "member", since=since):
                removals.note(event)
                removals.cursors[topic] = event.id
        self._pools.store_lookup(peer.lookup(service, all=True))
        try:
            return {instance.ip for instance in self._pools.lookup(service)}
        except PoolUncertain:
            return None


class XdsCaller:
    """Follows the endpoints of clusters, and returns its versions to the next peer."""

    def __init__(self, form, *clusters, zone=""):
        self._node = {"locality": {"zone": zone}}
        self._form = form
        self._clusters = clusters
        self._assignments = {}
        self._version = ""
        self._versions = {}
        self._stream = None
        self._lab = None

    async def connect(self, open_stream, lab=None):
        self.close()
        self._lab = lab
        if self._form == "delta":
            self._stream = open_stream(delta=True)
            await self._stream.say(
                ENDPOINTS,
                node=self._node,
                resource_names_subscribe=list(self._clusters),
                initial_resource_versions=self._versions,
            )
        elif self._form == "whole":
            self._stream = open_stream()
            await self._stream.say(
                ENDPOINTS, *self._clusters, node=self._node, version_info=self._version
            )

    def close(self):
        if self._stream is not None:
            self._stream.close()

    async def pool(self, cluster):
        """Return the IP addresses that get calls: those of the first priority."""
        for assignment in await (self._poll() if self._form == "rest" else self._receive()):
            self._assignments[assignment["clusterName"]] = assignment
        return {
            entry["endpoint"]["address"]["socketAddress"]["address"]
            for locality in self._assignments[cluster].get("endpoints", ())
            if not locality.get("priority")
            for entry in locality["lbEndpoints"]
        }

    async def _poll(self):
        body = {"node": self._node, "resource_names": self._clusters, "version_info": self._version}
        response = await self._lab.connect().ask(
            "POST", "/v3/discovery:endpoints", body, x_envoy_expected_rq_timeout_ms="50"
        )
        if response.status == 304:
            return []
        self._version = response.json["version_info"]
        return response.json["resources"]

    async def _receive(self):
        assignments = []
        while True:
            try:
                response = await self._stream.hear(within=0.05)
            except trio.TooSlowError:
                return assignments
            if self._form == "delta":
                self._versions |= {entry.name: entry.version for entry in response.resources}
                assignments += [read(entry.resource) for entry in response.resources]
            else:
                self._version = response.version_info
                assignments += map(read, response.resources)
