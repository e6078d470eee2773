"""Names the instance in the span that OpenTelemetry's instrumentation has made for a request.

That sees only the URL, which names the service. This file imports nothing and makes no span.
With httpx each attempt has a span; with requests and aiohttp all attempts share one.
"""

import sys
from typing import Any

from gossamer.peers.model import Instance

_INSTANCE_ID = "gossamer.instance.id"
_RESENDS = "http.request.resend_count"
# In the current semantic conventions, and in the earlier ones, which are still the default.
_METHODS = ("http.request.method", "http.method")


def is_instrumented() -> bool:
    """Return whether the program has loaded any of OpenTelemetry's instrumentations."""
    return "opentelemetry.instrumentation" in sys.modules


def request_span() -> Any:
    """Return the current span if it records an outgoing HTTP request, or else None."""
    trace = sys.modules.get("opentelemetry.trace")
    if trace is None:
        return None
    span = trace.get_current_span()
    if not span.is_recording() or getattr(span, "kind", None) is not trace.SpanKind.CLIENT:
        return None
    return span if any(name in getattr(span, "attributes", ()) for name in _METHODS) else None


def note_attempt(span: Any, instance: Instance, resends: int) -> None:
    """Name the instance of an attempt that follows `resends` others."""
    if _INSTANCE_ID in span.attributes:  # the library itself may have sent the request again
        resends = max(resends, span.attributes.get(_RESENDS, 0) + 1)
    span.set_attributes(_describe(instance))
    if resends:
        span.set_attribute(_RESENDS, resends)


def note_failure(span: Any, instance: Instance, error: str) -> None:
    """Add an event for a failed attempt, since a retry replaces the attributes of its span."""
    if span.is_recording():
        span.add_event("gossamer.attempt.failed", {**_describe(instance), "error.type": error})


def _describe(instance: Instance) -> dict[str, str | int]:
    return {
        _INSTANCE_ID: instance.id,
        "network.peer.address": instance.ip or instance.address,
        "network.peer.port": instance.port,
    }
