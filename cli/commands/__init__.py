"""The commands that fit into one file; each larger one has a package beside this one."""
