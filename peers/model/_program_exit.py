"""Tells the failure of a program from its normal end; only a failure makes its services lost."""

# Success, and SIGHUP, SIGINT or SIGTERM as a shell or a JVM reports them. Other codes are failures.
NORMAL_EXIT_CODES = frozenset({0, 129, 130, 143})


def is_failure(error: BaseException | None) -> bool:
    """Whether an exception ends a program unasked; a cancellation or Ctrl-C does not."""
    if isinstance(error, BaseExceptionGroup):
        return any(map(is_failure, error.exceptions))
    if isinstance(error, SystemExit):
        return error.code not in (None, *NORMAL_EXIT_CODES)
    return isinstance(error, Exception)
