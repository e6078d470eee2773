"""Keeps gateways up to date: their pools of instances, configuration files, HAProxy's servers."""
