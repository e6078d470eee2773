"""Parts without knowledge of the mesh: files, the process, the log, HTTP and gRPC."""
