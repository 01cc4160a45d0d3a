"""Keeps tokens and passwords out of messages, logs and printed objects."""

from __future__ import annotations

import logging
import os
import re
from collections.abc import Callable
from pathlib import Path

log = logging.getLogger("quorate")

HIDDEN = "<hidden>"
SECRETS = re.compile(
    r"""
      qt_[0-9a-f]{16,}     # a token as `quorate token create` prints it
    | eyJ[\w-]*\.ey[\w.-]* # a JWT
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

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Token) and self._text == other._text

    def reveal(self) -> str | None:
        """Return the token, for `hello` only."""
        return self._text

    def redact(self, message: str) -> str:
        """Remove this token, and anything else that looks secret, from a message."""
        if self._text:
            message = re.sub(rf"(?<!\w){re.escape(self._text)}(?!\w)", HIDDEN, message)
        return redact(message)


class TokenSource:
    """A fixed token, or a function that returns the current one."""

    def __init__(self, source: str | Callable[[], str] | None) -> None:
        self._read = source if callable(source) else None
        self._latest = Token(None)
        self._is_failing = False
        if source is not None:
            self._latest = _checked(source() if callable(source) else source)

    @classmethod
    def of_file(cls, name: str | os.PathLike[str]) -> TokenSource:
        """Follow the token in a file. A pipe is read once, because a second read would block."""
        path = Path(name).absolute()
        try:
            is_pipe = path.is_fifo()
        except OSError:  # The name may be a JWT, which is too long. Reading says so, and hides it.
            is_pipe = False
        return cls(_read_token(path) if is_pipe else lambda: _read_token(path))

    def current(self) -> Token:
        """Return the token. If it cannot be read, as during its replacement, keep the last one."""
        if self._read:
            try:
                self._latest = _checked(self._read())
                self._is_failing = False
            except Exception as error:  # Its text could contain the token.
                if not self._is_failing:
                    log.warning(
                        "keeping the current token: reading a new one raised %s",
                        type(error).__name__,
                    )
                self._is_failing = True
        return self._latest


def _checked(text: object) -> Token:
    if not isinstance(text, str):
        raise TypeError(f"a token must be text, not {type(text).__name__}")
    return Token(text)


def _read_token(path: Path) -> str:
    name = redact(str(path))
    try:
        text = path.read_text("utf-8-sig", errors="replace").strip()
    except OSError as error:
        raise OSError(error.errno, f"cannot read the token file: {error.strerror}", name) from None
    if not text or not text.isprintable() or "\N{REPLACEMENT CHARACTER}" in text:
        raise ValueError(f"the token file {name} must contain one line of UTF-8 text")
    return text


def redact(message: str) -> str:
    """Remove anything that looks secret from a message."""
    return SECRETS.sub(HIDDEN, message)
