"""A server of gRPC that fronts share; it passes bytes, and knows no message."""

from ._calls import GrpcCall as GrpcCall, GrpcStream as GrpcStream
from ._host import GrpcHost as GrpcHost
from ._limits import GrpcLimits as GrpcLimits
