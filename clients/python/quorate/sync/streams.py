"""Watches and views of the blocking client."""

from __future__ import annotations

import contextlib
from collections.abc import Generator, Iterator, Mapping
from typing import TYPE_CHECKING, Any, TypeVar, cast

from .. import election, streams, view
from ..background import PerProcess
from ..clock import Duration, WaitTimeoutError
from ..errors import NotExecuted, closed
from ..tasks import CLEANUP_SECONDS
from ..watch import Change
from ..wire import Data, Entry

if TYPE_CHECKING:
    from .client import Client

T = TypeVar("T")
S = TypeVar("S", bound="Stream[Any]")


class Stream(Generator[T, None, None]):
    """Changes for `for`. It ends with `close`, its `with`, or its last reference."""

    def __init__(self, client: Client, stream: streams.Stream[T]) -> None:
        self._client = client
        self._background = client._background
        self._stream = stream
        self._deadline = stream._client._deadline
        self._is_closed = False
        self._failure: NotExecuted | None = None

    def ready(self) -> None:
        """Wait until it has begun: it will yield every later change, by any client."""
        self._background.run(self._stream.ready(), limit=self._deadline)

    def next(self, *, wait: Duration | None = None) -> T:
        """Wait for the next change. After `wait`, raise `TimeoutError` and stay usable."""
        if self._is_closed:
            raise self._failure or closed("this watch was closed")
        limit = self._client._limit(wait)
        with self._ending_on_failure():
            return self._background.run(self._stream.next(wait=wait), limit=limit)

    def send(self, value: None, /) -> T:
        """Wait for the next change, like the built-in `next`."""
        if self._is_closed:
            raise self._failure or StopIteration
        with contextlib.suppress(StopAsyncIteration), self._ending_on_failure():
            return self._background.run(self._stream.asend(None))
        raise StopIteration

    @contextlib.contextmanager
    def _ending_on_failure(self) -> Iterator[None]:
        try:
            yield
        except BaseException as error:
            if isinstance(error, (StopAsyncIteration, WaitTimeoutError)):
                raise
            # Ctrl-C may have dropped a change, so going on could hide a gap.
            self.close()
            is_final = isinstance(error, NotExecuted) and not error.may_retry
            interrupted = closed("this watch was interrupted, and may have lost a change")
            self._failure = cast("NotExecuted", error) if is_final else interrupted
            raise

    def throw(self, kind: Any, error: Any = None, traceback: Any = None, /) -> T:
        """End it, and raise the given error."""
        self.close()
        raise error if isinstance(error, BaseException) else kind

    def close(self) -> None:
        """End it. A loop that waits for a change on another thread ends as well."""
        self._is_closed = True
        self._failure = None
        self._background.clean_up(self._stream.aclose(), 0)

    def __enter__(self: S) -> S:
        self._background.run(self._stream.__aenter__(), limit=self._deadline)
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Watch(Stream[Change]):
    """Each change of a key or a range, once and in order. See `quorate.Client.watch`."""

    def __init__(self, client: Client, stream: streams.Watch) -> None:
        super().__init__(client, stream)
        # A refusal is raised by the first iteration. After an outage the watch begins by itself.
        with contextlib.suppress(NotExecuted):
            self.ready()


class Follow(Stream[Change]):
    """The existing keys of a prefix, then each change. See `quorate.Client.follow`."""

    def __init__(self, client: Client, stream: streams.Follow) -> None:
        super().__init__(client, stream)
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


class Leaders(Stream[election.Candidate | None]):
    """The leaders of an election. See `quorate.Election.leaders`."""


class View:
    """A local copy of a prefix. See `quorate.View`.

    Its first use waits, within the deadline, until the keys have been read. A forked child that
    cannot read them serves its parent's copy.

    If the first use cannot read the keys within the deadline, it raises `NotExecuted`. A forked
    child waits at most a second for current keys, and `age` then gives the age of its parent's
    copy.
    """

    def __init__(self, client: Client, prefix: bytes, wait: Duration | None = None) -> None:
        self._client = client
        self._views = PerProcess(lambda: client._client.view(prefix, wait=wait), view.View._inherit)

    @property
    def _ready_view(self) -> view.View:
        copy = self._views.get()
        if copy._needs_refresh:
            with contextlib.suppress(NotExecuted):
                self._client._run(copy._refresh())
        elif not copy._updates:
            try:
                self.ready(wait=self._client._deadline if copy._wait is None else copy._wait)
            except WaitTimeoutError as error:
                trouble = copy._client._session.trouble
                raise NotExecuted("unreachable", f"{error}: {trouble}") from None
        return copy

    @property
    def revision(self) -> int:
        """The revision that it shows."""
        return self._ready_view.revision

    @property
    def age(self) -> float:
        """Seconds since a node confirmed that it is current: up to about 1 while connected."""
        return self._ready_view.age

    def get(self, key: Data) -> Entry | None:
        """Return the entry of a key, which must begin with the prefix."""
        return self._ready_view.get(key)

    def entries(self) -> Mapping[bytes, Entry]:
        """Return all entries, in the order of their keys. Later changes leave the result alone."""
        return self._ready_view.entries()

    def ready(self, *, wait: Duration | None = None) -> bool:
        """Start the view, and wait until it has keys to serve. See `quorate.View.ready`."""
        return self._client._wait(self._views.get().ready(wait=wait), wait)

    def changed(self, *, wait: Duration | None = None) -> bool:
        """Wait until the entries have changed. See `quorate.View.changed`."""
        return self._client._wait(self._views.get().changed(wait=wait), wait)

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
