"""How figures, tables and paragraphs look in the manual."""

import math
import textwrap
from collections.abc import Iterable


def rounded(figure: float) -> str:
    """Shows three significant digits of a large figure, and two of a small one."""
    digits = 3 if figure >= 100 else 2
    places = digits - 1 - math.floor(math.log10(figure)) if figure > 0 else 0
    return f"{round(figure, places):,.{max(places, 0)}f}"


def table(head: list[str], rows: Iterable[list[str]]) -> str:
    """Lays out a Markdown table."""
    lines = ["| " + " | ".join(cells) + " |" for cells in (head, *rows)]
    return "\n".join([lines[0], "|---" * len(head) + "|", *lines[1:]])


def paragraph(text: str) -> str:
    """Breaks the lines as the manual does."""
    return textwrap.fill(text, 120, break_on_hyphens=False)
