"""Peers inside programs."""
