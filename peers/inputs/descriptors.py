"""The limit on file descriptors; HTTP clients read it without loading trio."""

# Represents no limit.
_PLENTY = 1 << 20


def descriptor_limit() -> int:
    """Return the number of descriptors that this process may have."""
    try:
        import resource
    except ImportError:  # Windows
        return _PLENTY
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    return _PLENTY if limit == resource.RLIM_INFINITY else limit
