"""Regions: meshes of their own, whose bridges copy services and keys between them; without I/O.

directory what every peer knows of all regions; _answers has what its readers see,
          and _subscribers tells them of changes
_status   when a region is up, lost or given up
failover  which region serves a service that has this traffic rule
bridge    ties a peer's core to a second one, in the mesh of all bridges
_claims   which bridge may use a region's name
_links    stale copies and path faults between live bridges
_format   the records of both meshes, and how the copies of several bridges give one answer

It imports nothing, so that a peer loads only what it uses.
"""
