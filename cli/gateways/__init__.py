"""Keeps gateways up to date: their pools of instances, configuration files, HAProxy's servers."""

from ._haproxy import (
    HaproxyServer as HaproxyServer,
    answer as answer,
    name_of as name_of,
    read_question as read_question,
    read_servers as read_servers,
    servers_of as servers_of,
    steps as steps,
)
from ._output_file import (
    CommandFailed as CommandFailed,
    OutputFile as OutputFile,
    TextRefused as TextRefused,
)
from ._pools import (
    Pools as Pools,
    PoolUncertain as PoolUncertain,
    PoolUnknown as PoolUnknown,
    UnknownKey as UnknownKey,
    is_newcomer as is_newcomer,
    lend_weights as lend_weights,
)
from ._service_watch import PoolFollowing as PoolFollowing
