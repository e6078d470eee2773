"""Earlier versions of Gossamer: their code, their bytes, and their public names."""
