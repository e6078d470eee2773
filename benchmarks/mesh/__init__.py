"""Membership and dissemination."""
