"""A server of gRPC that fronts share; it passes bytes, and knows no message."""

from ._calls import GrpcCall as GrpcCall, GrpcStream as GrpcStream
from ._limits import GrpcLimits as GrpcLimits
from ._server import GrpcHost as GrpcHost
