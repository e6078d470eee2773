"""Requests over HTTP to services and other registries."""

from ._exchange import HttpExchange as HttpExchange, encode_request as encode_request
