"""The bootstrap configuration of Envoy, for `gossamer xds bootstrap` and `gossamer sidecar`."""
