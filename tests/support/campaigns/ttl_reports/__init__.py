"""Compares a mesh with one central server that gets the same reports of TTL checks.

plans    what a seed means: the clients, their illnesses and releases, and the faults
central  the model of the server
hosts    three peers that take reports and one that reads, each of any release
clients  the services, which use the native API or Consul's
runs     plays a plan, and counts where the reader differs from the model
"""
