"""Finds the values of a settings file that options or environment variables override."""

import os
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from gossamer.peers.model import ConfigError

from ._config import PeerConfig, read_settings_file, read_variables
from ._variables import variable_for


def overridden_values(
    config: PeerConfig, path: str | os.PathLike[str] | None, options: Mapping[str, Any]
) -> list[str]:
    """Return a sentence for each value of the file that differs from the effective `config`.

    `options` are those of the command line, by setting. Raises `ConfigError`.
    """
    options = {name: value for name, value in options.items() if value not in (None, ())}
    variables = read_variables(without=options)
    file, written = read_settings_file(path)
    sentences = []
    for name, value in {**written.get("serve", {}), **written}.items():
        if name not in options and name not in variables:
            continue
        setting = name.replace("_", "-")
        winner = f"--{setting}" if name in options else variable_for(name)
        if isinstance(value, Mapping):  # a variable replaces only the keys that it has
            keys = [
                key for key in value if variables.get(name, {}).get(key, value[key]) != value[key]
            ]
            names = [f"{setting}.{key}" for key in keys]
        else:
            names = [] if _is_in_effect(config, name, value) else [setting]
        sentences += [f"{key} in {file} has no effect: {winner} overrides it" for key in names]
    return sentences


def _is_in_effect(config: PeerConfig, name: str, value: object) -> bool:
    """Whether a value equals the effective one in any spelling, such as `30` and `30s`."""
    with suppress(ConfigError):
        return bool(getattr(config.merge(**{name: value}), name) == getattr(config, name))
    return False
