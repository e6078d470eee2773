"""Large meshes and registries."""
