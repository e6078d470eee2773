"""Requests from web pages of other sites are refused, and requests from programs are not."""

import pytest
from virtual.http_wire import SomeApi, open_http_lab

from gossamer.peers.system.http import HttpError, RemoteEnd, Request, Response, Route, is_local
from gossamer.peers.system.http._request_checks import check_origin


def check(method: str, *, loopback: bool = True, encrypted: bool = False, **headers: str) -> int:
    """Return the status of the refusal, or 200."""
    named = [(k.replace("_", "-").encode(), v.encode()) for k, v in headers.items()]
    try:
        client = RemoteEnd(loopback=loopback, encrypted=encrypted)
        check_origin(method, named, client, remedy="ask localhost")
    except HttpError as error:
        return error.status
    return 200


@pytest.mark.parametrize(
    "host",
    [
        "localhost",
        "localhost:8761",
        "LOCALHOST",
        "localhost.",
        "app.localhost:80",
        "127.0.0.1",
        "127.0.0.1:8761",
        "10.0.0.5:8761",
        "[::1]",
        "[::1]:8761",
        "eureka-1:8761",
        "",
    ],
)
def test_names_that_can_only_be_local_are_served(host: str) -> None:
    """Local names are addresses, `localhost`, and names without a dot, as in /etc/hosts."""
    assert check("GET", host=host) == 200
    assert check("PUT", host=host) == 200


@pytest.mark.parametrize(
    "host",
    [
        "evil.example",
        "evil.example:8761",
        "127.0.0.1.evil.example",
        "localhost.evil.example",
        "evil.example.",
        "[evil.example]",
        "1.2.3",
        "[::1].evil.example",
        "a:b:c",
    ],
)
def test_public_names_are_refused_on_loopback_only(host: str) -> None:
    """A page may have its name rebound to 127.0.0.1, and must read nothing there."""
    assert not is_local(host.encode())
    assert check("GET", host=host) == 403
    assert check("GET", host=host, loopback=False) == 200


@pytest.mark.parametrize("method", ["POST", "PUT", "DELETE", "PATCH"])
@pytest.mark.parametrize(
    ("origin", "status"),
    [
        ("http://evil.example", 403),
        ("https://evil.example:8761", 403),
        ("http://localhost", 403),  # another port is another site
        ("http://localhost:3000", 403),
        ("http://127.0.0.1:8761", 403),
        ("null", 403),
        ("localhost:8761", 403),
        ("http://localhost:8761", 200),
        ("http://LOCALHOST:8761", 200),
    ],
)
@pytest.mark.parametrize("loopback", [True, False])
def test_pages_of_others_change_nothing(
    method: str, origin: str, status: int, loopback: bool
) -> None:
    """Only a page from the same host and port can change something, such as the dashboard."""
    assert check(method, loopback=loopback, host="localhost:8761", origin=origin) == status


@pytest.mark.parametrize(
    ("encrypted", "scheme", "method", "status"),
    [
        (False, "http", "PUT", 403),  # that name may have been rebound to the peer's address
        (False, "http", "GET", 200),
        (True, "https", "PUT", 200),  # the browser has compared the certificate
        (True, "http", "PUT", 403),  # the page may have been forged on its way
    ],
)
def test_pages_under_a_public_name_need_tls_to_write(
    encrypted: bool, scheme: str, method: str, status: int
) -> None:
    """Without TLS, a page cannot write even under the peer's own name, on any address."""
    host = "peer.example:8761"
    said = check(
        method, loopback=False, encrypted=encrypted, host=host, origin=f"{scheme}://{host}"
    )
    assert said == status


@pytest.mark.parametrize("site", ["cross-site", "same-site"])
def test_requests_across_sites_change_nothing(site: str) -> None:
    """Browsers send `Sec-Fetch-Site` even where they leave out `Origin`."""
    assert check("POST", host="localhost", sec_fetch_site=site) == 403
    assert check("GET", host="localhost", sec_fetch_site=site) == 200
    for harmless in ("same-origin", "none"):
        assert check("POST", host="localhost", sec_fetch_site=harmless) == 200


@pytest.mark.parametrize("method", ["GET", "HEAD", "OPTIONS"])
def test_reading_is_left_to_the_browser(method: str) -> None:
    """The browser keeps the answer from the page, since no header gives it access."""
    assert check(method, host="localhost", origin="http://evil.example") == 200


@pytest.mark.parametrize(
    ("content_type", "status"),
    [
        ("application/json", 200),
        ("application/json; charset=utf-8", 200),
        ("application/x-www-form-urlencoded", 200),  # curl -d
        ("application/xml", 200),  # Eureka's clients
        ("text/xml", 200),
        ("text/plain", 415),
        ("TEXT/PLAIN; charset=utf-8", 415),
        ("multipart/form-data; boundary=x", 415),
    ],
)
def test_bodies_that_only_pages_send_are_refused(content_type: str, status: int) -> None:
    """Pages may send these types to any site without asking.

    `curl -d` uses one of them, which is allowed.
    """
    assert check("POST", host="localhost", content_type=content_type) == status


async def test_the_guard_stands_before_every_route() -> None:
    """A refused request reaches no handler, and the connection stays open."""
    reached: list[str] = []

    def handler(request: Request) -> Response:
        reached.append(request.method)
        return Response(200)

    async with open_http_lab(SomeApi([Route("POST", "/a", handler)]).place()) as lab:
        wire = lab.connect()
        refused = await wire.ask("POST", "/a", b"x", Origin="http://evil.example")
        assert refused.status == 403
        assert "evil.example" in refused.error
        assert reached == []
        assert (await wire.ask("POST", "/a", b"x")).status == 200


@pytest.mark.parametrize(
    ("outside", "status"),
    [("peer.example", 200), ("PEER.example", 200), ("other.example", 403), ("", 403)],
)
def test_a_proxy_says_where_a_page_comes_from(outside: str, status: int) -> None:
    """Behind a proxy, `Host` is the peer's address, while the page has the proxy's name."""
    page = "https://peer.example"
    said = check("PUT", host="127.0.0.1:8761", origin=page, x_forwarded_host=outside)
    assert said == status
    assert check("PUT", host="peer.example", origin=page, x_forwarded_host=outside) == 403
