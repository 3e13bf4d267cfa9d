"""Views for notebooks. They have no scripts, and take their colour of text from the page."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from html import escape

from ._results import Part

# Colours that people with deficient colour vision can tell apart (Okabe and Ito).
_COLOURS = ["#0072b2", "#e69f00", "#009e73", "#cc79a7", "#56b4e9", "#f0e442"]
_FAILED = "#d55e00"
# Number of cells in the map of the calls.
_CELLS = 600


def table(title: str, head: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    """Returns a table with a title. All texts are escaped."""
    lines = ["".join(f"<th>{escape(name)}</th>" for name in head)]
    lines += ["".join(f"<td>{escape(str(cell))}</td>" for cell in row) for row in rows]
    return f"<p><b>{escape(title)}</b></p><table>{''.join(f'<tr>{line}</tr>' for line in lines)}</table>"


def link(text: str, url: str) -> str:
    """Returns a link that opens a new tab."""
    return f'<p><a href="{escape(url)}" target="_blank" rel="noopener">{escape(text)}</a></p>'


def job(title: str, total: int, parts: list[Part], machines: dict[str, int]) -> str:
    """Returns a map of the calls, in which each has the colour of the machine that ran it, and the list of machines."""
    colours = {peer: _COLOURS[nth % len(_COLOURS)] for nth, peer in enumerate(machines)}
    cells: list[str | None] = [None] * _CELLS
    # Failures come last, so that they stay visible among many calls.
    for numbers, output, peer in sorted(parts, key=lambda part: isinstance(part.output, BaseException)):
        first = numbers.start * _CELLS // total
        for cell in range(first, max(numbers.stop * _CELLS // total, first + 1)):
            cells[cell] = _FAILED if isinstance(output, BaseException) else colours.get(peer)
    boxes = "".join(f'<rect x="{at}" width="1" height="20" fill="{colour}"/>' for at, colour in enumerate(cells) if colour)
    chart = (
        f'<svg viewBox="0 0 {_CELLS} 20" style="width:100%;max-width:{_CELLS}px" shape-rendering="crispEdges" role="img" '
        f'aria-label="{escape(title)}"><rect width="{_CELLS}" height="20" fill="#8884"/>{boxes}</svg>'
    )
    legend = [f'<span style="color:{colours[peer]}">■</span> {escape(peer)}: {count}' for peer, count in machines.items()]
    return f"<p><b>{escape(title)}</b></p>{chart}<p>{' &nbsp; '.join(legend)}</p>"
