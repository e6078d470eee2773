"""The metrics of an HTTP server; keys and labels name the front, since a peer may have several."""

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import replace

from gossamer.gossip import Histogram, Kind, Metric, Statistic, counter, family, gauge

from ._router import RouteName

SERVER: tuple[Statistic, ...] = (
    counter(
        "connections", "connections", "Connections that were accepted.", name="http_connections"
    ),
    gauge(
        "connections_open",
        "connections",
        "Connections that are open now.",
        name="http_connections_open",
    ),
    counter(
        "connections_refused",
        "connections",
        "Connections beyond the limit, which were closed with status 503 or without a response.",
        name="http_connections_refused",
    ),
    counter(
        "connections_shed",
        "connections",
        "Idle connections evicted for new clients.",
        name="http_connections_shed",
    ),
    counter(
        "accept_errors",
        "errors",
        "Connections that had to wait, because the process had no descriptor left for them.",
        name="http_accept_errors",
    ),
    counter("requests", "requests", "Requests whose headers were read.", name="http_requests"),
    *family(
        "gossamer_http_answers_total",
        Kind.COUNTER,
        "answers",
        "Responses by status class.",
        "class",
        {f"answers_{each}": each for each in ("2xx", "4xx", "5xx")},
    ),
    counter(
        "streams",
        "streams",
        "Streaming responses started, such as watches.",
        name="http_streams",
    ),
    counter(
        "streams_dropped",
        "streams",
        "Streaming responses aborted because the client did not read.",
        name="http_streams_dropped",
    ),
    gauge(
        "waiting",
        "answers",
        "Long polls and event streams that wait for a change now.",
        name="http_waiting",
    ),
    counter(
        "waits_refused",
        "answers",
        "Long polls, event streams and joins rejected with 503 at their limits.",
        name="http_waits_refused",
    ),
    counter(
        "timeouts",
        "connections",
        "Connections that were closed since the client was too slow.",
        name="http_timeouts",
    ),
)


_ROUTES = counter(
    "answers",
    "answers",
    "Responses by API, route, method and status; a series begins with its first response.",
    name="http_route_answers",
    in_info=False,
)

_TIMES = Statistic(
    "times",
    "gossamer_http_answer_seconds",
    Kind.HISTOGRAM,
    "seconds",
    "Request latency by API, excluding long polls and event streams.",
    in_info=False,
)
# For cached answers, newly encoded ones, ones built in slices, and ones that wait for others.
_TIME_BOUNDS = (
    0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 5.0,
)  # fmt: skip
_STATUS_CLASSES = tuple(f"answers_{digit}xx" for digit in range(10))


class ServerCounters(Counter[str]):
    """The counters of one server by the keys of `SERVER`, and its answers by route."""

    def __init__(self) -> None:
        super().__init__()
        self.answers: Counter[tuple[str, RouteName, int]] = Counter()
        """By mount, route and status."""
        self.times = defaultdict[str, Histogram](lambda: Histogram(_TIME_BOUNDS))
        """By mount."""

    def answered(self, mount: str, route: RouteName, status: int) -> None:
        """Count an answer."""
        self[_STATUS_CLASSES[status // 100]] += 1
        self.answers[mount, route, status] += 1

    def streamed(self, mount: str, route: RouteName) -> None:
        """Count an answer without an end, when it begins."""
        self["streams"] += 1
        self.answers[mount, route, 200] += 1


def server_metrics(front: str, counts: ServerCounters) -> Iterator[Metric]:
    """Yield the metrics of one front; keys and labels name it."""
    for each in SERVER:
        labels = (("front", front), *each.labels)
        yield Metric(replace(each, key=f"{front}_{each.key}", labels=labels), counts[each.key])
    for (mount, (method, pattern), status), number in counts.answers.items():
        names = {"front": front, "mount": mount, "method": method, "route": pattern}
        labels = (*names.items(), ("code", str(status)))
        key = "_".join(value for _, value in labels)
        yield Metric(replace(_ROUTES, key=key, labels=labels), number)
    for mount, times in counts.times.items():
        labels = (("front", front), ("mount", mount))
        declared = replace(_TIMES, key=f"{front}_{mount}_times", labels=labels)
        yield Metric(declared, times.distribution)
