"""The native HTTP interface: a mount under /v1/ and /health/."""

from ._attach_stream import FollowMount as FollowMount
from ._health_routes import ProbesMount as ProbesMount
from ._mount import NativeMount as NativeMount
from ._restore_mount import RestoreMount as RestoreMount
from ._service_page import ServicePageMount as ServicePageMount
from ._shared import NativeLimits as NativeLimits
