"""Helpers for other libraries; some need the extra of their name, such as `httpx`."""
