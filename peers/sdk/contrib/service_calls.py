"""Sends requests of HTTP clients to services by name, and retries them at other instances.

**Which hosts are services:** those without a dot, in a URL without a port. The form of the URL
decides, not the registry. So `http://ordrs/` fails and never reaches a host of that name, and no
member of the mesh can take over requests to `api.example.com` by registering it.

**When a request is retried:**

1. If there was no connection, nothing was sent: any request may go to another instance.
2. If the connection broke later, the instance may have processed the request. Only a request that
   changes nothing is sent again, and only while the service's retry budget lasts.
3. Each instance is tried once, and at most `retries` instances after the first.
4. When all instances here were tried, the regions of the traffic rule `failover` are next.
5. A retry that the client library or its user decides on avoids the instance that has failed.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from enum import Enum, auto
from threading import Lock
from time import monotonic
from typing import TypedDict, Unpack

from gossamer.peers.balancing.balancer import Balancer, Call, Finder
from gossamer.peers.balancing.policies import Policy, PolicyName
from gossamer.peers.model import (
    ALL_REGIONS,
    BadInput,
    Instance,
    NoInstanceError,
    full_name,
    split_name,
)

# Programs call fewer services than this. Beyond it, the oldest balancer and its latencies go.
_BALANCERS_LIMIT = 1000
# Sent by proxies, and by services that start or stop. A 500 may be the request's own fault.
_UNAVAILABLE = frozenset({502, 503, 504})
# These methods change nothing (RFC 9110, 9.2.1).
_SAFE = frozenset({"GET", "HEAD", "OPTIONS", "TRACE"})


@contextmanager
def needs_extra(module: str, extra: str) -> Iterator[None]:
    """Name the extra to install if an import within the block finds no package."""
    try:
        yield
    except ModuleNotFoundError as error:
        raise ModuleNotFoundError(
            f"{module} needs {error.name}: pip install 'gossamer[{extra}]'", name=error.name
        ) from error


class FailureKind(Enum):
    """Why an attempt failed: decides about a retry, and whether the instance is to blame."""

    UNSENT = auto()
    """There was no connection, so another instance may get the request."""
    BROKEN = auto()
    """The connection broke, and the request may be repeated."""
    FINAL = auto()
    """The instance failed, and the request must not be repeated."""
    CALLER = auto()
    """The caller cancelled the request or made a mistake; the instance is not to blame."""


def kind_of_break(method: str | None, *, has_stream: bool) -> FailureKind:
    """Classify a connection that broke; a body from a file or generator can be sent only once."""
    return FailureKind.BROKEN if method in _SAFE and not has_stream else FailureKind.FINAL


class Attempts:
    """The attempts of one request; `instance` is the one to send it to."""

    def __init__(self, balancer: Balancer, retries: int, *, avoid: Instance | None = None) -> None:
        """Choose the first instance, `avoid` only if there is no other.

        Raises `NoInstanceError` if there is none.
        """
        rules = balancer.traffic
        self._balancer = balancer
        self._retries = retries if rules.retries is None else rules.retries
        self._ends = None if rules.timeout is None else monotonic() + rules.timeout
        self._tried: list[Instance] = []
        self._call: Call | None = None
        self.failed: Instance | None = None
        """The instance that failed last, which a retry of this request should avoid."""
        self.instance = self._choose() if avoid is None else self._choose_other(avoid)

    @property
    def seconds_left(self) -> float | None:
        """The time that the service's traffic rules leave for an answer; None without a rule."""
        return None if self._ends is None else max(self._ends - monotonic(), 0.0)

    def target(self, scheme: str) -> tuple[str, str, int]:
        """Return the scheme, host and port to connect to, for a URL with this scheme."""
        instance = self.instance
        # `http://orders/` only names the service; its instances say whether they use TLS.
        scheme = "https" if instance.scheme == "https" else scheme
        return scheme, instance.ip or instance.address, instance.port

    def retry(self, failure: FailureKind) -> bool:
        """End the failed attempt; return whether `instance` is another one to try."""
        self.end(failure)
        if self.seconds_left == 0:
            return False
        if len(self._tried) > self._retries or failure in {FailureKind.FINAL, FailureKind.CALLER}:
            return False
        if failure is FailureKind.BROKEN and not self._balancer.may_retry():
            return False
        try:
            self.instance = self._choose()
        except NoInstanceError:
            return False
        return True

    def repeat(self) -> None:
        """Begin a retry that the user asked for: at an untried instance, or else in a new round.

        Raises `NoInstanceError` if there is none.
        """
        try:
            self.instance = self._choose()
        except NoInstanceError:
            self._tried.clear()
            self.instance = self._choose_other(self.instance)

    def receive_status(self, status: int) -> None:
        """Judge the instance by the status of its response; the body is still to come."""
        if self._call is not None and status in _UNAVAILABLE:
            self._call.fail()
            self.failed = self.instance

    def end(self, failure: FailureKind | None = None) -> None:
        """End the request after its response was read, or has failed. Later calls do nothing."""
        call, self._call = self._call, None
        if call is None:
            return
        if failure is FailureKind.CALLER:
            # Balancers do not blame the instance for errors that are no `Exception`.
            call.__exit__(GeneratorExit, GeneratorExit(), None)
            return
        if failure is not None:
            call.fail()
            self.failed = self.instance
        call.__exit__(None, None, None)

    def _choose_other(self, avoid: Instance) -> Instance:
        try:
            return self._choose(avoid)
        except NoInstanceError:
            return self._choose()

    def _choose(self, *avoid: Instance) -> Instance:
        call = self._balancer.call(exclude=(*self._tried, *avoid))
        instance = call.__enter__()
        self._call = call
        self._tried.append(instance)
        return instance


class Balancing(TypedDict, total=False):
    """How calls are balanced: arguments of `gossamer.balance.Balancer`."""

    namespace: str | None
    region: str | None
    policy: PolicyName | Policy
    zone: str | None
    subset: int | None
    tag: str | Iterable[str] | None
    metadata: Mapping[str, str] | None
    eject_after: int
    slow_start: float


class ServiceCalls:
    """Finds the services that URLs name, with a balancer for each; threads may share it."""

    def __init__(
        self, peer: Finder, *, suffix: str | None, retries: int, **balancing: Unpack[Balancing]
    ) -> None:
        """Raises `BadInput` that names the argument."""
        if type(retries) is not int or retries < 0:
            raise BadInput("retries", f"retries must be a non-negative integer, not {retries!r}")
        self._retries = retries
        self._suffix = _read_suffix(suffix)
        self._peer = peer
        self._balancing = balancing
        self._balancers: dict[str, Balancer] = {}
        self._lock = Lock()
        Balancer(peer, "any", **balancing)  # refuses wrong arguments now, not at the first request

    def choose_instance(
        self, host: str, port: int | None, *, avoid: Instance | None = None
    ) -> Attempts | None:
        """Choose an instance, `avoid` only if there is no other; return None for other hosts.

        `port` is None if the URL has no port, or the default port of its scheme.
        Raises `NoInstanceError` if there is none, and `BadInput` if no service can have this name.
        """
        name = None if port is not None else self._name(host)
        if name is None:
            return None
        balancer = self._balancers.get(name) or self._balancer(name)
        return Attempts(balancer, self._retries, avoid=avoid)

    def _name(self, host: str) -> str | None:
        if self._suffix is not None:
            name = host.removesuffix(self._suffix)
            return name if name and name != host else None
        return None if "." in host or ":" in host or host == "localhost" else host

    def _balancer(self, name: str) -> Balancer:
        asked = full_name(name, self._balancing.get("namespace"))
        found = self._peer.lookup(asked)
        if not found and not found.meant and isinstance(getattr(self._peer, "region", None), str):
            # Only another region may have it. `Finder` has no `region`, for the tests of users.
            found = self._peer.lookup(asked, **{"region": ALL_REGIONS})  # noqa: PIE804
        # Clients write the host of a URL in lower case, but a service's name may have capitals.
        meant = found.meant or asked
        namespace, spelled = split_name(meant)
        if (namespace, spelled.lower()) != split_name(asked):
            meant = asked
        balancer = Balancer(self._peer, meant, **self._balancing)
        if found or meant != asked:
            with self._lock:
                if len(self._balancers) >= _BALANCERS_LIMIT:
                    del self._balancers[next(iter(self._balancers))]
                return self._balancers.setdefault(name, balancer)
        return balancer  # not kept: it only raises the error that there is no instance


def _read_suffix(suffix: object) -> str | None:
    if suffix is None:
        return None
    if not isinstance(suffix, str) or not suffix.strip("."):
        raise BadInput("suffix", f"suffix must be a domain suffix, as in 'mesh': {suffix!r}")
    return f".{suffix.strip('.').lower()}"
