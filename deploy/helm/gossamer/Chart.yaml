apiVersion: v2
name: gossamer
description: A service registry with no server. Seeds, a peer on each node, and a sync of Services.
type: application
version: 0.24.0-dev0
appVersion: 0.24.0.dev0
