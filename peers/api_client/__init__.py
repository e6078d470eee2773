"""The client of a peer's native HTTP API, under the SDK, the commands and the gateways.

Requests, errors by status, failover and event streams are free of I/O. Two transports drive them:
`blocking` uses sockets, and `peers/sdk/client/_httpx_transport.py` uses httpx.
The package is below the model, so that commands start quickly. The SDK turns its errors into
exceptions of the model, and the commands into messages and exit codes.
"""

from ._credential_files import CredentialFiles as CredentialFiles
from ._errors import (
    MAY_REFUSE_CERTIFICATE as MAY_REFUSE_CERTIFICATE,
    ClosedAfterHandshake as ClosedAfterHandshake,
    ErrorKind as ErrorKind,
    NoPeerReached as NoPeerReached,
    ResponseLost as ResponseLost,
    certificate_refusal as certificate_refusal,
    error_kind as error_kind,
    explain_host as explain_host,
    explain_port as explain_port,
    may_fail_over as may_fail_over,
)
from ._event_stream import (
    STREAM_TIMEOUT as STREAM_TIMEOUT,
    EventStream as EventStream,
    EventStreamParser as EventStreamParser,
    StreamEvent as StreamEvent,
)
from ._failover import (
    ATTACH_CONNECT_TIMEOUT as ATTACH_CONNECT_TIMEOUT,
    ATTACH_FIRST_WAIT as ATTACH_FIRST_WAIT,
    ATTACH_SILENCE as ATTACH_SILENCE,
    Failover as Failover,
    TryNextPeer as TryNextPeer,
)
from ._messages import (
    UNSAVED as UNSAVED,
    ApiRequest as ApiRequest,
    Failure as Failure,
    Reply as Reply,
    parse_document as parse_document,
)
from ._settings import (
    DEFAULT_HTTP as DEFAULT_HTTP,
    ConnectionSettings as ConnectionSettings,
    address_from_env as address_from_env,
    credentials_from_env as credentials_from_env,
    server_name_from_env as server_name_from_env,
)
