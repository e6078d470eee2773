"""The helpers accept an application whose annotations cannot be evaluated."""

from typing import TYPE_CHECKING  # noqa: TID251

import pytest

pytest.importorskip("flask")

import httpx
from flask import Flask

from gossamer.contrib import django, flask
from gossamer.contrib.httpx import transport

if TYPE_CHECKING:
    from wsgiref.types import StartResponse, WSGIEnvironment

pytestmark = [pytest.mark.extras, pytest.mark.long]


class RequestId:
    def __init__(self, app):
        self.app = app

    def __call__(self, environ: WSGIEnvironment, start_response: StartResponse):
        return self.app(environ, start_response)


@pytest.mark.parametrize("helper", ["flask", "django", "mesh"])
@pytest.mark.gossamer_mesh(1)
def test_it_serves(gossamer_mesh, monkeypatch, helper):
    (peer,), app = gossamer_mesh.peers, Flask("orders")
    app.get("/")(lambda: "served")
    app.wsgi_app = RequestId(app.wsgi_app)
    if helper == "flask":
        flask.register(app, peer, "orders", port=8000)
        gossamer_mesh.serve(0, app)
    elif helper == "django":
        monkeypatch.setattr(django.peer, "_peers", django.peer._peers)
        gossamer_mesh.serve(0, django.register(app.wsgi_app, peer, "orders", port=8000))
    else:
        gossamer_mesh.serve(0, app.wsgi_app, "orders")
    with httpx.Client(transport=transport(peer)) as client:
        assert client.get("http://orders/").text == "served"
