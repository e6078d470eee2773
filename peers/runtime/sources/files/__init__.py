"""Services that files define, in `[[service]]` tables."""

from ._directory import FILES_MOST as FILES_MOST, FileSource as FileSource
from ._reading import read_services as read_services
