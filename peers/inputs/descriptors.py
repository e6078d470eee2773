"""The limit on file descriptors; HTTP clients read it without loading trio."""

# Represents no limit.
_PLENTY = 1 << 20
# Of the file descriptors. It suffices for 100 instances under the default limit of macOS, 256.
_IDLE_SHARE = 0.4


def descriptor_limit() -> int:
    """Return the number of descriptors that this process may have."""
    try:
        import resource
    except ImportError:  # Windows
        return _PLENTY
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    return _PLENTY if limit == resource.RLIM_INFINITY else limit


def max_idle_connections(wanted: int) -> int:
    """Return how many idle connections a client may keep, so that the program has descriptors."""
    return min(wanted, int(descriptor_limit() * _IDLE_SHARE))
