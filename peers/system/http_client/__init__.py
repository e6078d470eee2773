"""Requests over HTTP to services and other registries."""

from ._exchange import HttpExchange as HttpExchange
