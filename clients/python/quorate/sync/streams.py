"""Watches and views of the blocking client."""

from __future__ import annotations

import contextlib
from collections.abc import Generator, Mapping
from typing import TYPE_CHECKING, Any, TypeVar

from .. import streams, view
from ..background import Background, PerProcess
from ..errors import NotExecuted
from ..tasks import CLEANUP_SECONDS
from ..watch import Change
from ..wire import Data, Entry

if TYPE_CHECKING:
    from .client import Client

S = TypeVar("S", bound="Stream")


class Stream(Generator[Change, None, None]):
    """Changes for `for`. It ends with `close`, its `with`, or its last reference."""

    def __init__(self, background: Background, stream: streams.Stream) -> None:
        self._background = background
        self._stream = stream
        self._deadline = stream._client._deadline
        self._is_closed = False

    def ready(self) -> None:
        """Wait until it has begun: it will yield every later change, by any client."""
        self._background.run(self._stream.ready(), limit=self._deadline)

    def send(self, value: None, /) -> Change:
        """Wait for the next change, like `next`."""
        if self._is_closed:
            raise StopIteration
        try:
            return self._background.run(self._stream.asend(None))
        except StopAsyncIteration:
            raise StopIteration from None
        except BaseException:
            # Ctrl-C may have dropped a change, so going on could hide a gap.
            self.close()
            raise

    def throw(self, kind: Any, error: Any = None, traceback: Any = None, /) -> Change:
        """End it, and raise the given error."""
        self.close()
        raise error if isinstance(error, BaseException) else kind

    def close(self) -> None:
        """End it. A loop that waits for a change on another thread ends as well."""
        self._is_closed = True
        self._background.clean_up(self._stream.aclose(), 0)

    def __enter__(self: S) -> S:
        self._background.run(self._stream.__aenter__(), limit=self._deadline)
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Watch(Stream):
    """Each change of a key or a range, once and in order. See `quorate.Client.watch`."""

    def __init__(self, background: Background, stream: streams.Watch) -> None:
        super().__init__(background, stream)
        # A refusal is raised by the first iteration. After an outage the watch begins by itself.
        with contextlib.suppress(NotExecuted):
            self.ready()


class Follow(Stream):
    """The existing keys of a prefix, then each change. See `quorate.Client.follow`."""

    def __init__(self, background: Background, stream: streams.Follow) -> None:
        super().__init__(background, stream)
        self._follow = stream

    @property
    def is_caught_up(self) -> bool:
        """Whether it has yielded all keys that existed when it last read them."""
        return self._follow.is_caught_up

    def existing(self) -> list[Change]:
        """Return all existing keys at once, possibly none. Iteration then yields only changes."""
        follow = self._follow
        # If the caller gives up, these keys are lost. Close the stream, so that it hides no gap.
        return self._background.run(follow.existing(), lambda _: follow.aclose(), self._deadline)


class View:
    """A local copy of a prefix. See `quorate.View`.

    Its first use in each process waits until the keys have been read.
    """

    def __init__(self, client: Client, prefix: bytes) -> None:
        self._client = client
        self._views = PerProcess(lambda: client._client.view(prefix))

    @property
    def _ready_view(self) -> view.View:
        if not self._views.get()._updates:
            self.ready()
        return self._views.get()

    @property
    def revision(self) -> int:
        """The revision that it shows."""
        return self._ready_view.revision

    @property
    def age(self) -> float:
        """Seconds since a node confirmed that it is current: up to about 1 while connected."""
        return self._ready_view.age

    def get(self, key: Data) -> Entry | None:
        """Return the entry of a key, which includes the prefix."""
        return self._ready_view.get(key)

    def entries(self) -> Mapping[bytes, Entry]:
        """Return all entries, in the order of their keys. Later changes leave the result alone."""
        return self._ready_view.entries()

    def ready(self) -> None:
        """Start the view, and wait until the keys have been read, even through an outage."""
        self._client._background.run(self._views.get().ready())

    def changed(self) -> None:
        """Wait until the entries have changed since this last returned, or since the first read."""
        self._client._background.run(self._views.get().changed())

    def close(self) -> None:
        """Stop updating it. A forked child leaves its parent's view alone."""
        self._views.is_closed = True
        if not self._views.is_inherited:
            self._client._background.clean_up(self._views.get().close(), CLEANUP_SECONDS)

    def __enter__(self) -> View:
        self._client._background.run(self._views.get().__aenter__())
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
