"""Files as editors save them."""

import pytest

from gossamer.peers.inputs import BadText, decode_text

TEXT = "server größe;\r\n# 準備"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_a_mark_in_front_is_no_part_of_the_text(encoding: str) -> None:
    """Notepad and PowerShell write a byte order mark."""
    assert decode_text(TEXT.encode(encoding)) == TEXT


@pytest.mark.parametrize(
    ("data", "line"),
    [
        ("a\nb\nschön".encode("latin-1"), 3),
        ("a\n\nö".encode("utf-8-sig")[:-1], 3),
        ("plain\nEnglish".encode("utf-16"), 1),
    ],
)
def test_another_encoding_is_named_with_its_line(data: bytes, line: int) -> None:
    """Decoding the file anyway would give a wrong text."""
    with pytest.raises(BadText, match=rf"is not UTF-8: save it as UTF-8 \(at line {line}\)"):
        decode_text(data)
