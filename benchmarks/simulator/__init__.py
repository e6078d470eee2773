"""The simulator compared with real peers."""
