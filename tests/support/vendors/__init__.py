"""Other systems: their clients, fakes and recordings of their servers, and the real programs."""
