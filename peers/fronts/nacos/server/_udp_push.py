"""Sends changed lists by UDP to clients of version 1, which otherwise ask every ten seconds.

A client gives a port with its requests for a list. The datagram goes to the address from which the
request came, and never to the one that the client names: else anyone could aim it at others.
Each datagram needs the right that the client's token has at that moment.
"""

import gzip
import socket
from collections.abc import Callable
from contextlib import suppress
from contextvars import copy_context
from functools import partial
from math import inf
from typing import NamedTuple

import trio

from gossamer.peers.fronts.nacos.codec import full_name
from gossamer.peers.system.http import (
    Caller,
    HttpError,
    Pacer,
    begin_request,
    current_caller,
    encode_json,
)

from ._login import NacosAccess
from ._naming import Naming, Service
from ._requests import reading

# In seconds; clients that still listen ask again within 10.
_FORGET_AFTER = 15.0
_CLIENTS = 4096
# A longer list hardly fits into a datagram, and takes long to compress.
_HOSTS = 1000
# In bytes: what one datagram can carry, and what is sent without compression.
_DATAGRAM = 60_000
_PLAIN = 1024


class _Client(NamedTuple):
    address: str
    port: int
    service: Service
    clusters: str


class _Subscription(NamedTuple):
    asked_at: float
    identify: Callable[[], Caller]
    end: Callable[[], None]


class UdpPushes:
    """The clients that want datagrams."""

    def __init__(self, naming: Naming, access: NacosAccess) -> None:
        self._naming = naming
        self._access = access
        self._clients: dict[_Client, _Subscription] = {}  # the longest silent one first
        self._changed: dict[_Client, None] = {}
        self._news = trio.Event()

    def note(self, service: Service, clusters: str, port: str) -> None:
        """Note that the present caller asks for a list, and listens at this port."""
        address = current_caller().address
        if not address or not (
            port.isascii() and port.isdigit() and len(port) < 6 and 0 < int(port) <= 65_535
        ):
            return
        client = _Client(address, int(port), service, clusters)
        if not self._clients:
            self._news.set()
        known = self._clients.pop(client, None)
        end = known.end if known else self._naming.subscribe(service, partial(self._add, client))
        self._clients[client] = _Subscription(trio.current_time(), self._access.remember(), end)
        if len(self._clients) > _CLIENTS:
            self._forget(next(iter(self._clients)))

    def _add(self, client: _Client) -> None:
        self._changed[client] = None
        self._news.set()

    def _forget(self, client: _Client) -> None:
        self._clients.pop(client).end()

    async def send(self) -> None:
        """Send the datagrams, and forget clients that ask no more, until cancelled."""
        while True:
            with trio.move_on_after(_FORGET_AFTER if self._clients else inf):
                await self._news.wait()
            changed, self._changed, self._news = self._changed, {}, trio.Event()
            before, pacer = trio.current_time() - _FORGET_AFTER, Pacer()
            while self._clients and next(iter(self._clients.values())).asked_at < before:
                self._forget(next(iter(self._clients)))
            for client in changed:
                if client in self._clients:
                    try:
                        copy_context().run(self._send, client)  # this task keeps nobody's rights
                    except HttpError:
                        self._forget(client)
                await pacer.step()

    def _send(self, client: _Client) -> None:
        service, caller = client.service, self._clients[client].identify()
        caller.require(*reading(service.namespace))
        begin_request(caller)
        if len(self._naming.hosts(service)) > _HOSTS:
            return
        found = self._naming.show(service, clusters=client.clusters)
        listed = {**found, "name": full_name(service.group, service.name)}
        del listed["groupName"]
        # Clients repeat the number in their acknowledgement, which needs no answer.
        number, text = found["lastRefTime"], encode_json(listed).decode()
        data = encode_json({"type": "dom", "data": text, "lastRefTime": number})
        data = data if len(data) < _PLAIN else gzip.compress(data)
        if len(data) <= _DATAGRAM:
            family = socket.AF_INET6 if ":" in client.address else socket.AF_INET
            # A client that is gone, or a full buffer, costs a delay of ten seconds at most.
            with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as sender:
                sender.setblocking(False)
                sender.sendto(data, (client.address, client.port))
