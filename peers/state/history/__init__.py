"""The history of a peer: a bounded log of events, its writer and its readers."""

from ._course import MeshCourse as MeshCourse
from ._follower import EventLine as EventLine, Historian as Historian
from ._log import (
    EVENTS as EVENTS,
    EventLog as EventLog,
    Reader as Reader,
)
