"""What programs use: peers in threads, clients, helpers for frameworks, and test meshes."""
