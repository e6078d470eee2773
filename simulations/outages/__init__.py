"""Searches a mesh for the faults that cause an outage or lose writes."""

from ._findings import Finding as Finding, OutageReport as OutageReport
from ._search import OutageSearch as OutageSearch
