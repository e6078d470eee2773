"""The causes of an instance's end, in words."""

# By the `why` of an event; docs/guides/run/dashboard.md lists them.
_CAUSES = {
    "deregistered": "it was deregistered at {by}",
    "failed": "its program or its health check failed at {member}",
    "lease-over": "its lease expired without a heartbeat",
    "peer-died": "{member} was declared dead",
    "peer-left": "{member} left the mesh",
    "peer-restarted": "{member} restarted without it",
}


def describe_end(why: str, member: str | None, by: str | None = None) -> str | None:
    """Return a clause; None for a cause from a later release."""
    return _CAUSES.get(why, "").format(member=member, by=by) or None
