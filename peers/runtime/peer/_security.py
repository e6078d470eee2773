"""Follows the credential files of a running peer, and reports what protects it."""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, suppress
from typing import TYPE_CHECKING

import trio

from gossamer.gossip import PLAIN, KeyRing, Metric, gauge
from gossamer.peers.inputs.watched_files import POLL_INTERVAL
from gossamer.peers.model import FailingComponent, Unavailable
from gossamer.peers.runtime.settings import PeerConfig
from gossamer.peers.system.log import logger
from gossamer.peers.system.process import Supervisor, name_some

if TYPE_CHECKING:
    from gossamer.peers.runtime.access import Authenticator
    from gossamer.peers.runtime.encryption import Keys

# In seconds. Only an edit that waits is worth waking an idle peer more often.
_IDLE_INTERVAL = 5.0

# A sidecar has the same two, so one alert covers both.
_EXPIRY = gauge(
    "tls_expiry_timestamp_seconds",
    "seconds",
    "The earliest expiry in the TLS chain.",
    in_info=False,
)
_EXPIRING = gauge(
    "tls_expiring", "state", "Whether the TLS chain has expired, or is about to.", in_info=False
)


def describe_security(
    config: PeerConfig,
    ring: KeyRing | None,
    access: "Authenticator | None",
    *,
    others_accept_plain: bool = False,
) -> str:
    """Return the line `security` of `info` and `validate`."""
    if ring is None or ring.use == PLAIN:
        clauses = ["gossip is not encrypted"]
    elif ring.plain:
        clauses = ["gossip is encrypted, but plain text is accepted"]
    elif others_accept_plain:
        clauses = ["gossip is encrypted, but other members accept plain text"]
    else:
        clauses = ["gossip is encrypted"]
    tokenless = [front for front in ("dns", "probes") if front in config.fronts]
    if config.fronts.keys() - tokenless:
        clauses.append("HTTP needs no token; no TLS" if access is None else access.describe())
    clauses += [f"the {front} port needs no token" for front in tokenless]
    return "; ".join(clauses)


class _Warnings:
    """The current warnings about one subject: `info` lists them, and the log has each once."""

    def __init__(self, name: str, peer: str | None) -> None:
        self._name = name
        self._peer = peer
        self.sentences: Sequence[str] = ()
        self.trouble: FailingComponent | None = None

    def update(self, sentences: Sequence[str]) -> None:
        for sentence in sentences:
            if sentence not in self.sentences:
                logger.warning("%s", sentence, extra={"peer": self._peer, "topic": sentence})
        self.sentences = sentences
        if not sentences:
            self.trouble = None
            return
        since = time.time() if self.trouble is None else self.trouble.since
        reason = name_some(sentences)
        self.trouble = FailingComponent(self._name, True, len(sentences), since, reason)


class Security:
    """The keys, tokens and certificates of one running peer."""

    def __init__(
        self,
        config: PeerConfig,
        keys: "Keys | None",
        acting: Callable[[], AbstractContextManager[float]],
        supervisor: Supervisor,
    ) -> None:
        self._config = config
        self._acting = acting
        self.keys = keys
        self.access: Authenticator | None = None
        """Set by the first front that needs it; all fronts share it."""
        self.key_warnings = _Warnings("key file", config.name)
        self._certificate_warnings = _Warnings("certificate", config.name)
        supervisor.ask(self.key_warnings)
        supervisor.ask(self._certificate_warnings)

    async def watch(self) -> None:
        """Poll the files until it is cancelled; return at once if there are none."""
        config = self._config
        while config.key_file or config.http_cert or config.http_token_file:
            is_settled = self.keys is None or self.keys.is_file_settled()
            if is_settled:
                self._follow_key_file()
            self._follow_access_files()
            is_idle = is_settled and not self.key_warnings.sentences
            await trio.sleep(_IDLE_INTERVAL if is_idle else POLL_INTERVAL)

    def poll(self) -> None:
        """Apply the files that have changed, and update the warnings."""
        self._follow_key_file()
        self._follow_access_files()

    def _follow_key_file(self) -> None:
        keys = self.keys
        if keys is not None and (self.key_warnings.sentences or not keys.is_file_in_effect()):
            with suppress(Unavailable), self._acting() as now:  # the peer may be leaving
                self.key_warnings.update(keys.follow_file(now))

    def _follow_access_files(self) -> None:
        access = self.access
        if access is not None:
            access.poll()
            if access.expiry is not None:
                self._certificate_warnings.update(access.expiry.warnings())

    def describe(self) -> str:
        """Return the line `security`."""
        if self.keys is None:
            return describe_security(self._config, None, self.access)
        plain = any(PLAIN in record.accepts for _, record in self.keys.heard.living())
        ring = self.keys.ring
        return describe_security(self._config, ring, self.access, others_accept_plain=plain)

    def metrics(self) -> Iterator[Metric]:
        """Yield the end of the certificates; there is no series if it is unknown."""
        expiry = None if self.access is None else self.access.expiry
        if expiry is not None and expiry.end is not None:
            yield Metric(_EXPIRY, int(expiry.end.timestamp()))
            yield Metric(_EXPIRING, int(bool(expiry.warnings())))
