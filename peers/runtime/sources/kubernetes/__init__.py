"""Services of the Kubernetes cluster in which the peer runs."""

from ._cluster import Cluster as Cluster
from ._services import (
    LABEL as LABEL,
    Naming as Naming,
    Service as Service,
    assemble as assemble,
    read_slice as read_slice,
)
from ._watching import KubernetesSource as KubernetesSource
