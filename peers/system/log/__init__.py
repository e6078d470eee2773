"""The peer's log: its sentences, and the limits that keep it small."""

from ._handlers import LOGGERS as LOGGERS, log_thread as log_thread
from ._rate_limits import (
    Line as Line,
    LineLimits as LineLimits,
    keep_log as keep_log,
    log_frequent as log_frequent,
)
from ._record_parts import sentence_of as sentence_of
from ._sentences import (
    BRIDGE_NAMES as BRIDGE_NAMES,
    BridgeLog as BridgeLog,
    Log as Log,
    describe_event as describe_event,
    log_event as log_event,
    logger as logger,
    speaker_of as speaker_of,
)
