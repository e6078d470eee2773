"""The mesh's keys: their file, and how peers agree on a change of keys."""

from ._key_file import (
    KeyFile as KeyFile,
    StrPath as StrPath,
    make_key as make_key,
    read_key_file as read_key_file,
    read_key_variable as read_key_variable,
    write_key_file as write_key_file,
)
from ._key_report import KeyActions as KeyActions
from ._key_rotation import Keys as Keys
from ._signed_key_orders import KeyDecisions as KeyDecisions
from ._value_keys import ValueKeys as ValueKeys
