"""The gateway files of `deploy/`, and requests that a client of `gateway_shop` sends to them."""

import socket
import time
from http.client import HTTPResponse

from wsproto import ConnectionType, WSConnection
from wsproto.events import AcceptConnection, Request, TextMessage

from vendors.gateway_programs import AUTHORIZATION

FILES = {
    "haproxy-dns": ["haproxy/dns.cfg"],
    "haproxy-runtime": ["haproxy/runtime.cfg", "haproxy/orders.cfg.j2"],
    "haproxy-agent": ["haproxy/agent.cfg"],
    "haproxy-edge": ["haproxy/edge.cfg", "haproxy/mobile.lua"],
    "nginx-resolve": ["nginx/resolve.conf"],
    "nginx-file": ["nginx/orders.conf.j2"],
    "nginx-edge": ["nginx/edge.conf", "nginx/mobile.json", "nginx/partners"],
    "caddy": ["caddy/Caddyfile"],
    "caddy-file": ["caddy/Caddyfile.j2"],
    "traefik": ["traefik/traefik.yml", "traefik/dynamic/retries.yml"],
    "traefik-file": ["traefik/orders.yml.j2"],
}
ALL = tuple(FILES)
HAPROXY, NGINX, CADDY, TRAEFIK, EDGE = (
    tuple(kind for kind in ALL if word in kind)
    for word in ("haproxy", "nginx", "caddy", "traefik", "edge")
)


def by_kind(expected):
    """Return the result for each kind; a later group of kinds overrides an earlier one."""
    return {kind: result for kinds, result in expected.items() for kind in kinds}


def send_at_once(client, request_line, headers="", body=""):
    """Return the status. HAProxy retries only requests that arrive in one piece, as curl's do."""
    head = f"{request_line}\r\nAuthorization: {AUTHORIZATION}\r\nContent-Length: {len(body)}\r\n"
    with connect(client) as connection, HTTPResponse(connection) as response:
        connection.sendall(f"{head}{headers}\r\n{body}".encode())
        response.begin()
        return response.status


def connect(client):
    gateway = client.base_url.host, client.base_url.port
    return socket.create_connection(gateway, client.timeout.read, (client.address, 0))


def status_and_attempts(client, method, fault, service="orders", query=""):
    line = f"{method} /{service}/fault/{fault}/{client.address}{query} HTTP/1.1"
    status = send_at_once(
        client, line, f"Host: {client.host}\r\n", "" if method == "GET" else "x=1"
    )
    return status, client.get(f"/attempts/{client.address}").json()


def chat(client, then_idle=False, pause=0):
    """Return the reply to a message, or else what arrives while the client is idle afterwards."""
    websocket = WSConnection(ConnectionType.CLIENT)
    with connect(client) as connection:

        def exchange(event):
            connection.sendall(websocket.send(event))
            while (reply := next(websocket.events(), None)) is None:
                websocket.receive_data(connection.recv(4096) or None)
            return reply

        headers = [("Authorization", AUTHORIZATION)]
        handshake = exchange(Request(client.host, "/chat", extra_headers=headers))
        assert isinstance(handshake, AcceptConnection)
        time.sleep(pause)
        reply = exchange(TextMessage("hello")).data
        return connection.recv(1) if then_idle else reply


def read_events(client, pause=0):
    """The application sends the second event only after the first has arrived."""
    path, events = f"/events/{client.address}", []
    with client.stream("GET", path) as response:
        for line in filter(None, response.iter_lines()):
            events.append(line)
            if len(events) == 1:
                time.sleep(pause)
                client.post(path)
    return events
