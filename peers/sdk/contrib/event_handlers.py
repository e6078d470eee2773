"""Runs the handlers of `on_event`, which FastAPI skips once it is given a lifespan."""

import copy
import inspect
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager
from typing import Any


def given_lifespan(router: object) -> object:
    """Return a router's argument `lifespan`, which FastAPI keeps only in private places."""
    return next(_lifespans(router), None)


def _lifespans(router: object) -> Iterator[Any]:
    """Yield a router's own lifespan, and then those of the routers that it includes."""
    pending: list[Any] = [getattr(router, "lifespan_context", None)]
    while pending:
        first = pending.pop()
        name = getattr(first, "__name__", None)
        if name == "_lifespan" and (listed := _listed_lifespans(first)):
            pending += reversed(listed)
        elif name == "merged_lifespan":
            parts = inspect.getclosurevars(inspect.unwrap(first)).nonlocals
            pending += [parts.get("nested_context"), parts.get("original_context")]
        elif first != getattr(router, "_lifespan_dependencies", None):
            yield first


def _listed_lifespans(method: object) -> list[Any]:
    """Return what a router's method enters; FastAPI before 0.170.12 nests closures instead."""
    return getattr(getattr(method, "__self__", None), "_lifespan_contexts", [])


@asynccontextmanager
async def run_event_handlers(router: object) -> AsyncIterator[None]:
    """Run each handler of an application's router once, in the order in which they were added."""

    async def run(event: str) -> None:
        for handler in getattr(router, event, ()):
            if inspect.iscoroutine(result := handler()):
                await result

    await run("on_startup")
    try:
        with _without_repeats(router):
            yield
    finally:
        await run("on_shutdown")


@contextmanager
def _without_repeats(router: Any) -> Iterator[None]:
    """Hide the handlers that `include_router` has copied from the lifespans that would repeat them.

    The included routers keep their handlers, since a factory may include them again meanwhile.
    """
    with ExitStack() as undo:
        for lifespan in _lifespans(router):
            for event in ("on_startup", "on_shutdown"):
                included = getattr(lifespan, "_router", None)
                handlers = getattr(included, event, [])
                rest = [handler for handler in handlers if handler not in getattr(router, event)]
                if rest != handlers:
                    undo.callback(setattr, lifespan, "_router", included)
                    lifespan._router = copy.copy(included)
                    setattr(lifespan._router, event, rest)
        yield
