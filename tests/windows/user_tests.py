"""Tests as a user writes them; test_wine.py runs them in Python for Windows."""

import asyncio
import socket
import sys
import time

import httpx
import pytest
import trio
from flask import Flask
from freezegun import freeze_time

from gossamer import PeerConfig, TcpCheck, open_peer, run_in_thread
from gossamer.contrib.httpx import transport
from gossamer.testing import asyncio_mesh, memory_mesh


def test_this_is_windows():
    assert sys.platform == "win32"


def test_a_blocking_test_calls_an_application(gossamer_mesh):
    app = Flask("stock")
    app.get("/")(lambda: "7 left")
    gossamer_mesh.serve(1, app, "stock")
    with httpx.Client(transport=transport(gossamer_mesh.peers[0])) as client:
        assert client.get("http://stock/").text == "7 left"


def test_a_mesh_runs_in_a_freeze():
    with freeze_time("2020-01-01"), memory_mesh(2) as mesh:
        mesh.peers[1].register("orders", port=8080)
        assert mesh.peers[0].wait_for("orders", timeout=30)[0].port == 8080


def test_a_mesh_under_asyncio():
    async def find():
        async with asyncio_mesh(2) as mesh:
            mesh.peers[1].register("orders", port=8080)
            return await asyncio.wait_for(mesh.peers[0].wait_for("orders"), 30)

    assert asyncio.run(find())[0].port == 8080


@pytest.mark.trio
async def test_a_mesh_under_trio(gossamer_mesh, autojump_clock):
    gossamer_mesh.peers[1].register("orders", port=8080)
    with trio.fail_after(30):
        assert (await gossamer_mesh.peers[0].wait_for("orders"))[0].port == 8080


@pytest.mark.trio
async def test_a_peer_under_trio():
    with trio.fail_after(30):
        async with open_peer(PeerConfig(bind="127.0.0.1:0")) as peer:
            peer.register("orders", port=8080)
            assert (await peer.wait_for("orders"))[0].port == 8080


def test_a_check_tells_an_open_port_from_a_closed_one():
    with run_in_thread(PeerConfig(bind="127.0.0.1:0")) as peer:
        with socket.create_server(("127.0.0.1", 0)) as server:
            peer.register("orders", port=server.getsockname()[1], check=TcpCheck(), every=0.2)
            assert peer.wait_for("orders", timeout=30)
        deadline = time.monotonic() + 30
        while peer.lookup("orders"):
            assert time.monotonic() < deadline
            time.sleep(0.1)
