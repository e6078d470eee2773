"""Consul, Nacos, DNS, xDS and gateways."""
