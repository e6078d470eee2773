"""A small HTTP/1.1 server on trio and h11, without any code for the registry."""

from ._access_control import (
    EVERYTHING as EVERYTHING,
    HERE as HERE,
    AccessControl as AccessControl,
    Caller as Caller,
    RemoteEnd as RemoteEnd,
    Scopes as Scopes,
    begin_request as begin_request,
    current_caller as current_caller,
    current_caller_anew as current_caller_anew,
    require_reading as require_reading,
)
from ._handler_tools import (
    OWN_REGION as OWN_REGION,
    SECURING as SECURING,
    in_own_region as in_own_region,
    is_excluded as is_excluded,
    next_event as next_event,
    on_condition as on_condition,
    read_securing as read_securing,
    required_tag as required_tag,
    translating as translating,
)
from ._limits import CHANGES as CHANGES, FairScheduler as FairScheduler, HttpLimits as HttpLimits
from ._messages import (
    Answer as Answer,
    Handler as Handler,
    Headers as Headers,
    HttpError as HttpError,
    Pending as Pending,
    Query as Query,
    Request as Request,
    Response as Response,
    Send as Send,
    Streamed as Streamed,
    encode_json as encode_json,
    json_response as json_response,
    shorten as shorten,
)
from ._mounts import (
    Mount as Mount,
    MountedRoutes as MountedRoutes,
    Remedies as Remedies,
    Renaming as Renaming,
    Site as Site,
    WorkingMount as WorkingMount,
)
from ._namespaces import NamespaceNames as NamespaceNames
from ._openapi import describe as describe
from ._pacing import Pacer as Pacer, take_turn as take_turn
from ._parsing import (
    parse_query as parse_query,
    read_flag as read_flag,
    read_object as read_object,
)
from ._request_checks import is_local as is_local
from ._response_cache import ResponseCache as ResponseCache
from ._router import (
    Contract as Contract,
    Parameter as Parameter,
    Route as Route,
    Router as Router,
    reading as reading,
    reading_any as reading_any,
    reading_named as reading_named,
)
from ._server import HttpFront as HttpFront, HttpServer as HttpServer
from ._tls import TlsStream as TlsStream
from ._value_lists import JsonArray as JsonArray, encode_values as encode_values
