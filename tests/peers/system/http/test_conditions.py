"""Conditional requests, with `If-Match` and `If-None-Match`."""

from collections.abc import AsyncIterator

import pytest
from virtual.http_wire import SomeApi, Wire, open_http_lab

from gossamer.peers.system.http import (
    Pending,
    Request,
    Response,
    Route,
    is_excluded,
    on_condition,
    required_tag,
)

TAG = '"b-2"'


def page(_: Request) -> Response:
    return Response(200, b"page", b"text/plain", ((b"ETag", TAG.encode()),))


def late(request: Request) -> Pending:
    async def wait() -> Response:
        return page(request)

    return Pending(wait, abandoned=True)


@pytest.fixture
async def wire() -> AsyncIterator[Wire]:
    routes = [
        Route("GET", "/page", on_condition(page)),
        Route("GET", "/late", on_condition(late)),
    ]
    async with open_http_lab(SomeApi(routes).place()) as lab:
        yield lab.connect()


@pytest.mark.parametrize("path", ["/page", "/late"])
@pytest.mark.parametrize("known", [TAG, f'W/"a" , W/{TAG}', f'"x,y",{TAG}', "*"])
async def test_what_a_client_has_is_not_sent_again(wire: Wire, path: str, known: str) -> None:
    """A weak tag matches too, since proxies that compress an answer make its tag weak."""
    for method in "GET", "HEAD":
        reply = await wire.ask(method, path, If_None_Match=known)
        assert (reply.status, reply.body, reply.headers["etag"]) == (304, b"", TAG)
        assert "content-length" not in reply.headers
    assert (await wire.get(path)).body == b"page"


@pytest.mark.parametrize("known", ['"b"', '"a", "c"', "b-2", ""])
async def test_any_other_client_gets_the_answer(wire: Wire, known: str) -> None:
    """A client with another tag, or with an invalid one, gets the whole answer."""
    assert (await wire.get("/page", If_None_Match=known)).body == b"page"


async def test_a_client_may_insist_on_a_state(wire: Wire) -> None:
    """A client can continue to read the version that it began with."""
    assert (await wire.get("/page", If_Match=f'"a", {TAG}')).status == 200
    assert (await wire.get("/page", If_Match='"a"')).status == 412


@pytest.mark.parametrize(
    ("given", "present", "required"),
    [
        ([], "a", None),
        ([b"*"], "a", "a"),
        ([b'"b", "a"'], "a", "a"),
        ([b'"b"', b'"a"'], "a", "a"),
        ([b'"b"'], "a", "b"),
        ([b'W/"a"'], "a", "W/a"),
        ([b"*"], "", "*"),
    ],
)
def test_a_change_requires_a_state(given: list[bytes], present: str, required: str | None) -> None:
    """A weak tag allows no change, since two states may have it."""
    request = Request("PUT", (), "", [(b"if-match", each) for each in given])
    assert required_tag(request, present, "stamp") == required


@pytest.mark.parametrize(
    ("given", "present", "excluded"),
    [(b"*", "a", True), (b"*", "", False), (b'"b","a"', "a", True), (b'"b"', "a", False)],
)
def test_a_change_excludes_a_state(given: bytes, present: str, excluded: bool) -> None:
    """`*` excludes every existing value, so that none is replaced."""
    assert is_excluded(Request("PUT", (), "", [(b"if-none-match", given)]), present, "") is excluded
