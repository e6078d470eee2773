"""Prepared inputs: instances, keys, certificates, reports, and the files that the manual shows."""
