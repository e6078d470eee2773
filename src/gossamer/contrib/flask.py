"""Registers a Flask application while a server runs it."""

from gossamer.peers.sdk.contrib.flask import register as register
