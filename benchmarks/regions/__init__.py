"""Zones and regions."""
