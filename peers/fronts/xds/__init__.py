"""The discovery service of Envoy and gRPC (xDS), which needs no control plane beside the peers."""

from ._front import XdsFront as XdsFront
from ._rest_discovery import XdsMount as XdsMount
