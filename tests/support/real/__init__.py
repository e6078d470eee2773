"""Real processes, sockets and network namespaces, for tests in real time."""
