"""What a row is, and the stores on which the rows run."""

from collections.abc import Callable, Coroutine, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from results import ETCD, REDIS, Cost
from stores import Store, cluster, data_folder, redis
from width.sizes import Draw
from width.target import Target

#: Does the work of one size on one store, and checks the result.
Job = Callable[[Target, int], Cost | Coroutine[Any, Any, Cost]]

#: The nominal sizes that several subjects share.
KEYS, TASKS, WATCHERS, WAITERS = (10_000, 100_000), (1, 50), (100, 1000), (8, 80)


@dataclass(frozen=True)
class Fixture:
    """The kind of store that a row needs. Rows with the same one share a store."""

    nodes: int = 1
    #: False gives each row and size a new store.
    is_shared: bool = True
    #: Writes data of the row's size.
    fill: Callable[[Target, int], None] | None = None
    #: Makes files in a folder, and returns the flags that name them. `ca.pem` there turns on TLS.
    flags: Callable[[Path], list[str]] | None = None
    #: Turns on authentication, and returns a token.
    log_in: Callable[[Target], str] | None = None

    @contextmanager
    def running(self, store: Store, etcd: Store, draw: Draw, size: int) -> Iterator[Target]:
        """Starts a new store of this kind."""
        with ExitStack() as stack:
            if store.name == REDIS:
                nodes = [stack.enter_context(redis(store))]
            else:
                folder = Path(stack.enter_context(data_folder()))
                # etcd would log a warning for each large request.
                flags = ["--log-level=error", *(self.flags(folder) if self.flags else [])]
                ca = next(folder.glob("ca.pem"), None)
                nodes = stack.enter_context(cluster(store, self.nodes, flags=flags, ca=ca))
            target = Target(store, nodes, etcd, draw, stack)
            if self.fill:
                self.fill(target, size)
            if self.log_in:
                target.token = self.log_in(target)
            yield target


def write_twice(target: Target, count: int) -> None:
    """Writes keys of 100 bytes, and then other values. The old revision is between the two."""
    target.old_revision = target.fill(count, target.value[::-1])
    target.fill(count, target.value)


ONE, THREE, FILLED = Fixture(), Fixture(nodes=3), Fixture(fill=write_twice)


@dataclass(frozen=True)
class Row:
    """One kind of work. Its costs are given for each `unit`."""

    name: str
    job: Job
    fixture: Fixture
    sizes: tuple[int, int]
    unit: str
    peer: str


def rows(
    fixture: Fixture, sizes: tuple[int, int], unit: str, jobs: dict[str, Job], peer: str = ETCD
) -> list[Row]:
    """Makes a row of each job."""
    return [Row(name, job, fixture, sizes, unit, peer) for name, job in jobs.items()]


def either(ours: Job, theirs: Job) -> Job:
    """Joins a job for Quorate with the nearest thing that the peer offers."""
    return lambda target, size: (ours if target.is_quorate else theirs)(target, size)
