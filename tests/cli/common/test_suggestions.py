"""Suggested commands act on the same peer and the same things as the command that prints them."""

import pytest

from gossamer.cli import main
from gossamer.cli.common.suggestions import suggest


def suggested_by(line, *arguments, **options):
    name, *words = line.split()
    root = main.make_context("gossamer", [])
    with main.get_command(root, name).make_context(name, words, root):
        return suggest(*arguments, **options)


@pytest.mark.parametrize(
    ("line", "command", "options"),
    [
        ("services", "register", ""),
        ("services --http 127.0.0.1:8761", "kv ls", " --http 127.0.0.1:8761"),
        ("services --http b:1 --namespace shop", "register", " --namespace shop --http b:1"),
        ("services --namespace shop", "kv ls", ""),
        ("services --namespace *", "register", ""),
        ("services --token-file t --cacert ca", "kv ls", " --cacert ca --token-file t"),
        ("services --http b:1", "run", ""),
    ],
)
def test_a_suggestion_repeats_the_options_that_its_command_takes(line, command, options):
    assert suggested_by(line, command) == f"gossamer {command}{options}"


def test_variables_are_repeated_except_the_token(monkeypatch):
    for name, value in {"HTTP": "b:1", "CERT": "c", "TOKEN": "secret", "NAMESPACE": "shop"}.items():
        monkeypatch.setenv(f"GOSSAMER_{name}", value)

    command = suggested_by("services", "register", "-x", namespace="")

    assert command == "gossamer register --namespace '' --http b:1 --cert c -- -x"
