"""Registers a Django project while a server runs it."""

from gossamer.peers.sdk.contrib.django import peer as peer, register as register
