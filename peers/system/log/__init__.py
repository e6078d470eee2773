"""The peer's log: its sentences, and the limits that keep it small."""

from ._handlers import LOGGERS as LOGGERS, log_thread as log_thread
from ._rate_limits import (
    Line as Line,
    LineLimits as LineLimits,
    keep_log as keep_log,
    log_frequent as log_frequent,
)
from ._sentences import (
    Log as Log,
    describe_event as describe_event,
    log_event as log_event,
    logger as logger,
)
