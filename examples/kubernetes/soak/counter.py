"""A counter, which shows a write that is executed twice. A guarded write cannot show that."""

from machine import ExampleError, Machine, find_quorate, flags
from soak.worker import Worker
from store import Store

KEY = "long-run/counter"
UNKNOWN_OUTCOME = 64
# No leader, and overloaded.
NOT_EXECUTED = (69, 75)


class Counter(Worker):
    """Runs `quorate incr` again and again. The command itself retries through a fault."""

    def __init__(self, machine: Machine, store: Store) -> None:
        super().__init__("the counter", pause_seconds=0.3)
        self.value = 0
        # How many increments with an unknown outcome may still be executed.
        self.unknown = 0
        self._machine = machine
        # By default it would use a node's certificate, which some events replace while it starts.
        tls = flags(ca=store.ca, cert=store.client_cert, cert_key=store.client_key)
        self._command = [find_quorate(), "incr", KEY, "--timeout-ms=30000", *tls]

    def step(self) -> None:
        """Adds one, and checks the sum."""
        result = self._machine.attempt(*self._command)
        if result.returncode == 0:
            self._check(int(result.stdout))
        elif result.returncode == UNKNOWN_OUTCOME:
            self.unknown += 1
        elif result.returncode not in NOT_EXECUTED:
            raise ExampleError(f"incr has exited with {result.returncode}: {result.stderr}")

    def _check(self, value: int) -> None:
        extra = value - self.value - 1
        if not 0 <= extra <= self.unknown:
            raise ExampleError(f"{value} came after {self.value} and {self.unknown} unknown writes")
        self.value = value
        self.unknown -= extra
