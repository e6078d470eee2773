"""How long a starting program waits for the registry; an attached one needs no trio for it."""

from collections.abc import Callable, Iterator

from gossamer.peers.system.log import logger

# In seconds.
_POLL = 0.02
# A seed that has not responded after this time counts as down.
_FIRST_RESPONSE = 1.0


def pauses_until_registry(
    expects: Callable[[], bool | None],
    clock: Callable[[], float],
    limit: float,
    *,
    peer: str,
    remedy: str,
) -> Iterator[float]:
    """Yield pauses until the registry has arrived, no seed responds, or `limit` seconds are over.

    `expects` returns whether the registry is on its way, and None while that is not known.
    """
    started = responded = clock()
    while (is_coming := expects()) is not False:
        now = clock()
        if is_coming:
            responded = now
        elif now - responded > _FIRST_RESPONSE:
            return
        if now - started > limit:
            logger.warning(
                "the registry has not arrived within %.1f s, so the first lookups may be empty: %s",
                limit,
                remedy,
                extra={"peer": peer},
            )
            return
        yield _POLL
