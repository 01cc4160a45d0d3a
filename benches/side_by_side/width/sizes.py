"""What a seed decides: the sizes, the keys and the values."""

import base64
from dataclasses import dataclass
from functools import cached_property
from random import Random

PREFIX = b"/k/"
KEYS_IN_A_FOLDER = 100


@dataclass(frozen=True)
class Draw:
    """The same seed gives both stores, and a resumed run, the same work."""

    seed: int
    scale: float = 1

    def size(self, nominal: int) -> int:
        """Returns a size within a fifth of the nominal one. Rows of one size can share a store."""
        factor = Random(f"{self.seed} size {nominal}").uniform(0.8, 1.2)
        return max(1, round(nominal * factor * self.scale))

    def key(self, number: int, prefix: bytes = PREFIX) -> bytes:
        """Returns a key. The keys of a folder do not sort by their numbers."""
        # An odd factor gives different numbers different names.
        name = (number + 1) * self._odd_factor % 2**32
        return b"%s%04d/%08x" % (prefix, number // KEYS_IN_A_FOLDER, name)

    def text(self, length: int, name: object = "") -> bytes:
        """Returns random characters that need no escaping, and other ones for each name."""
        return base64.urlsafe_b64encode(Random(f"{self.seed} {name}").randbytes(length))[:length]

    @cached_property
    def _odd_factor(self) -> int:
        return Random(f"{self.seed} keys").getrandbits(32) | 1
