"""Parts without knowledge of the mesh: input, files, the process, the log, HTTP and gRPC."""
