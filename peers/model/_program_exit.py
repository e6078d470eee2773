"""Tells the failure of a program from its normal end; only a failure makes its services lost."""


def is_failure(error: BaseException | None) -> bool:
    """Whether an exception ends a program unasked; a cancellation or Ctrl-C does not."""
    if isinstance(error, BaseExceptionGroup):
        return any(map(is_failure, error.exceptions))
    if isinstance(error, SystemExit):
        return bool(error.code)
    return isinstance(error, Exception)
