"""What screens show of the texts that a peer also gives to programs.

The dashboard has the same rule for outputs, in `views/instances.js`.
"""

import re

from .event_text import split_event

IF_UNSURE = (
    "wait, or use only accept-loss, which drops alarms and unverified instances until their"
    " members return"
)
"""The advice for a screen that offers both `forget` and `accept-loss`."""

# `exec --http` reports its check's output without the check's status, so only the text shows that
# an instance which is still UP is slow, has timed out, or responds with an error.
_WARNING = r"(it is slow, |no response within |[A-Z]+ https?://\S+: [45]\d\d)[^:]*"
_REPORTS_UP = "reports UP ("


def warning_in(output: str) -> str:
    """Return what needs attention in the output of an instance that reports `UP`, if anything."""
    match = re.match(_WARNING, output)
    return match[0] if match else ""


def without_field_hint(text: str) -> str:
    """Return a reason without its pointer to a field of the JSON document."""
    return text.replace("; see the field 'verified'", "")


def brief_event(text: str, service: str | None, instance: str | None) -> str:
    """Return an event's sentence without that pointer, and without a passing check's output."""
    if service is None:
        return without_field_hint(text)
    _, rest = split_event(text, service, instance)
    if not rest.startswith(_REPORTS_UP):
        return text
    warning = warning_in(rest.removeprefix(_REPORTS_UP).removesuffix(")"))
    return text.removesuffix(rest) + (f"{_REPORTS_UP}{warning})" if warning else "reports UP")
