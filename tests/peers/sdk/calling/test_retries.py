"""Retries and tracing that users add to an HTTP client see the service, not one instance."""

import io
from types import SimpleNamespace
from unittest.mock import Mock

import httpx
import pytest

pytest.importorskip("requests")

import requests
from real.http_services import http_services
from urllib3 import Retry

from gossamer.contrib.httpx import transport
from gossamer.contrib.requests import session

pytestmark = [pytest.mark.sockets, pytest.mark.extras]


@pytest.fixture
def services(register):
    with http_services("bad", "good") as services:
        services[0].status = 503
        register("orders", *services)
        yield services


def retrying(peer, total, **rules):
    retry = Retry(total, status_forcelist=[503], allowed_methods=None, **rules)
    return session(peer, options={"max_retries": retry}, eject_after=0, policy="round-robin")


@pytest.mark.parametrize("breaks", [False, True])
def test_urllib3_retries_at_another_instance_with_the_whole_body(peer, services, breaks):
    services[0].breaks = breaks
    with retrying(peer, 1) as client:
        for _ in range(4):
            echo = client.post("http://orders/", data=io.BytesIO(b"cart")).json()
            assert (echo["by"], echo["body"]) == ("good", "cart")
    assert services[0].asked


def test_exhausted_retries_end_as_without_gossamer(peer, services):
    services[1].status = 503
    with retrying(peer, 3) as client, pytest.raises(requests.exceptions.RetryError):
        client.get("http://orders/")
    assert [len(service.asked) for service in services] == [2, 2]
    with retrying(peer, 3, raise_on_status=False) as client:
        for url in ("http://orders/", f"http://127.0.0.1:{services[0].port}/"):
            response = client.get(url)
            assert (response.status_code, len(response.raw.retries.history)) == (503, 3)


def test_httpx_sends_a_failed_request_to_another_instance_the_next_time(peer, services):
    with httpx.Client(transport=transport(peer, eject_after=0, policy="weighted")) as client:
        for _ in range(30):
            request = client.build_request("GET", "http://orders/")
            assert client.send(request).is_success or client.send(request).is_success


def test_tracing_of_httpx_sees_the_name_of_the_service(peer, services, monkeypatch):
    hosts, send = [], httpx.HTTPTransport.handle_request

    def traced(self, request):  # where OpenTelemetry instruments httpx
        hosts.append(httpx.URL(str(request.url)).host)
        return send(self, request)

    monkeypatch.setattr(httpx.HTTPTransport, "handle_request", traced)
    with httpx.Client(transport=transport(peer)) as client:
        client.get("http://orders/")
    assert hosts == ["orders"]


def test_urllib3_rewinds_a_body_that_cannot_be_iterated(peer, services):
    file = io.BytesIO(b"cart")
    body = SimpleNamespace(read=file.read, seek=file.seek, tell=file.tell)
    with retrying(peer, 1) as client:
        for _ in range(2):
            file.seek(0)
            assert client.post("http://orders/", data=body, timeout=5).json()["body"] == "cart"
    assert services[0].asked


@pytest.mark.parametrize("error", [requests.Timeout, requests.ConnectionError])
def test_an_error_without_a_message_is_passed_on(peer, services, monkeypatch, error):
    monkeypatch.setattr(requests.adapters.HTTPAdapter, "send", Mock(side_effect=error))
    with session(peer) as client, pytest.raises(error):
        client.get("http://orders/")
