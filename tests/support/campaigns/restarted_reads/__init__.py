"""Stops peers for seconds to weeks, and reads through each interface from their first response on.

No read may deny an acknowledged key or a running service, unless its client sees an error or a
mark. All settings are the defaults.

readers  what each interface shows of keys and services
runs     the mesh, the stops, and the judge
"""
