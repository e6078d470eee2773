"""The history of a peer: a bounded log of events, its writer and its readers."""

from ._convergence import ConvergenceHistory as ConvergenceHistory
from ._event_log import (
    EVENTS as EVENTS,
    EventLog as EventLog,
    Reader as Reader,
)
from ._recorder import HistoryRecorder as HistoryRecorder
from ._service_counts import (
    CountPoint as CountPoint,
    ServiceCounts as ServiceCounts,
)
