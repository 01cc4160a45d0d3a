"""Keeps tokens and passwords out of messages, logs and printed objects."""

from __future__ import annotations

import re

HIDDEN = "<hidden>"
SECRETS = re.compile(
    r"""
      qt_[0-9a-f]{16,}     # a token as `quorate token create` prints it
    | [^\s/'"]+(?=@)       # user and password in a URL
    | (?<=\?)[^\s'"]+      # the query of a URL
    """,
    re.VERBOSE,
)


class Token:
    """A token, or the lack of one. Printing it does not show it."""

    __slots__ = ("_text",)

    def __init__(self, text: str | None) -> None:
        # A token that was read from its file ends with a newline.
        self._text = text and text.rstrip("\r\n")

    def __repr__(self) -> str:
        return HIDDEN

    def reveal(self) -> str | None:
        """Return the token, for `hello` only."""
        return self._text

    def redact(self, message: str) -> str:
        """Remove this token, and anything else that looks secret, from a message."""
        if self._text:
            message = re.sub(rf"(?<!\w){re.escape(self._text)}(?!\w)", HIDDEN, message)
        return redact(message)


def redact(message: str) -> str:
    """Remove anything that looks secret from a message."""
    return SECRETS.sub(HIDDEN, message)
