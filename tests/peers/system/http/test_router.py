"""Routes: which pattern matches a path, its parameters, and patterns that are refused."""

import pytest

from gossamer.peers.system.http import Handler, HttpError, Request, Response, Route, Router


def handler_of(name: str) -> Handler:
    def handler(request: Request) -> Response:
        return Response(200, name.encode())

    return handler


def router_of(*patterns: str) -> Router:
    """Return routes for GET, or for the method before a blank; each handler answers its pattern."""
    router = Router()
    for pattern in patterns:
        method, _, path = pattern.rpartition(" ")
        router.add(Route(method or "GET", path, handler_of(pattern)))
    return router


def taken(router: Router, path: str, method: str = "GET") -> tuple[str, dict[str, str]]:
    """Return the pattern that matches a path, and the parameters."""
    segments = path[1:].split("/")
    found = router.resolve(method, segments)
    answer = found.handler(Request(method, tuple(segments), "", ()))
    assert isinstance(answer, Response)
    return answer.body.decode(), dict(found.parameters)


def refused(router: Router, path: str, method: str = "GET") -> HttpError:
    with pytest.raises(HttpError) as caught:
        taken(router, path, method)
    return caught.value


def test_a_service_may_be_called_like_a_part_of_a_path() -> None:
    """In the place of a parameter, a name is never taken for a fixed segment."""
    router = router_of("/services/{service}", "/services/{service}/instances/{id}")
    _, parameters = taken(router, "/services/instances/instances/services")
    assert parameters == {"service": "instances", "id": "services"}


@pytest.mark.parametrize(
    ("path", "pattern", "parameters"),
    [
        ("/eureka/apps/delta", "/eureka/apps/delta", {}),
        ("/eureka/apps/ORDERS", "/eureka/apps/{app}", {"app": "ORDERS"}),
        ("/eureka/apps/delta/one", "/eureka/apps/{name}/{id}", {"name": "delta", "id": "one"}),
        ("/v1/agent/service/register", "/v1/agent/service/register", {}),
        ("/v1/agent/service/one", "/v1/agent/service/{id}", {"id": "one"}),
    ],
)
def test_a_fixed_segment_wins_over_a_parameter(
    path: str, pattern: str, parameters: dict[str, str]
) -> None:
    """Paths of Eureka and Consul have both in one place. Each route names its own parameters."""
    router = router_of(
        "/eureka/apps/{app}",
        "/eureka/apps/delta",
        "/eureka/apps/{name}/{id}",
        "/v1/agent/service/{id}",
        "/v1/agent/service/register",
    )
    assert taken(router, path) == (pattern, parameters)


def test_a_choice_that_leads_nowhere_is_taken_back() -> None:
    """A path that begins like a fixed one may still match another pattern, at any depth."""
    router = router_of("/a/b/c/d", "/a/{x}/c/e", "/a/b/{y}/f", "/{z}/b/c/g")
    assert taken(router, "/a/b/c/d")[0] == "/a/b/c/d"
    assert taken(router, "/a/b/c/e") == ("/a/{x}/c/e", {"x": "b"})
    assert taken(router, "/a/b/c/f") == ("/a/b/{y}/f", {"y": "c"})
    assert taken(router, "/a/b/c/g") == ("/{z}/b/c/g", {"z": "a"})
    assert refused(router, "/a/b/c/h").status == 404


def test_a_search_enters_each_place_of_the_tree_once() -> None:
    """Patterns that branch at every segment do not make a hostile path expensive."""
    depth = 12
    router = Router()
    for number in range(2**8):
        pattern = "/".join("a" if number >> bit & 1 else "{x}" for bit in range(8))
        router.add(Route("GET", f"/{pattern}{'/a' * (depth - 8)}/end", handler_of("end")))
    for _ in range(20):
        assert refused(router, "/a" * (depth + 1)).status == 404


@pytest.mark.parametrize(
    ("path", "key"),
    [
        ("/v1/kv/a", "a"),
        ("/v1/kv/a/b", "a/b"),
        ("/v1/kv/a//b/", "a//b/"),
        ("/v1/kv/", ""),
    ],
)
def test_a_tail_takes_all_that_is_left(path: str, key: str) -> None:
    """A tail includes slashes and empty segments.

    Without the last slash, the path does not match.
    """
    router = router_of("/v1/kv/{key...}", "PUT /v1/kv/{key...}")
    assert taken(router, path) == ("/v1/kv/{key...}", {"key": key})
    assert taken(router, path, "PUT")[0] == "PUT /v1/kv/{key...}"
    assert refused(router, "/v1/kv").status == 404


def test_a_tail_is_what_fits_worst() -> None:
    """If a fixed segment or a parameter leads to a route, that route answers."""
    router = router_of("/kv/{key...}", "/kv/{key}/history", "/kv/export")
    assert taken(router, "/kv/export")[0] == "/kv/export"
    assert taken(router, "/kv/export/history") == ("/kv/{key}/history", {"key": "export"})
    assert taken(router, "/kv/export/other") == ("/kv/{key...}", {"key": "export/other"})


def test_a_method_is_looked_for_in_every_pattern_that_fits() -> None:
    """A 405 lists the methods of all of them. HEAD counts as GET, and OPTIONS always works."""
    router = router_of("/apps/delta", "PUT /apps/{app}", "DELETE /apps/{app}")
    assert taken(router, "/apps/delta", "PUT") == ("PUT /apps/{app}", {"app": "delta"})
    assert taken(router, "/apps/delta", "HEAD")[0] == "/apps/delta"
    refusal = refused(router, "/apps/delta", "POST")
    assert refusal.status == 405
    assert refusal.headers == ((b"Allow", b"GET, HEAD, DELETE, PUT, OPTIONS"),)
    found = router.resolve("OPTIONS", ("apps", "delta"))
    answer = found.handler(Request("OPTIONS", (), "", ()))
    assert isinstance(answer, Response)
    assert answer.headers == refusal.headers


@pytest.mark.parametrize("path", ["/a/", "/a//b", "/", "//a/x"])
def test_a_parameter_is_never_empty(path: str) -> None:
    """The empty segment of a double slash is not a name."""
    assert refused(router_of("/a/{x}", "/a/{x}/b", "/{y}/a/x"), path).status == 404


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ("/a/{name}", "/a/{name}"),
        ("/a/{name}", "/a/{other}"),
        ("/a/{name...}", "/a/{other...}"),
        ("/a/b", "/a/b"),
    ],
)
def test_a_pattern_that_is_claimed_twice_is_refused_with_both(first: str, second: str) -> None:
    """A developer sees the error when the server starts, and not at the first request."""
    router = router_of(first)
    with pytest.raises(ValueError, match="claimed twice") as caught:
        router.add(Route("GET", second, handler_of(second)))
    assert first in str(caught.value)
    assert second in str(caught.value)
    router.add(Route("PUT", second, handler_of(second)))


@pytest.mark.parametrize("pattern", ["a/b", "", "/a/{rest...}/b"])
def test_a_pattern_that_cannot_be_is_refused(pattern: str) -> None:
    """A pattern must begin with a slash, and nothing may follow its tail."""
    with pytest.raises(ValueError, match=r"slash|goes on"):
        Router().add(Route("GET", pattern, handler_of(pattern)))
