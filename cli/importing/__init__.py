"""Reads another registry, and decides which of its instances to copy into the mesh."""
