"""Helpers for other libraries: services run by web frameworks, and HTTP clients that call them."""
