"""Bound on the wrong results among those from strangers."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class Bound:
    """Evidence about the results from strangers, as `Swarm.bound` returns it. A result is that of one batch of calls.

    Attributes
    ----------
    wrong_below : float or None
        Share of these results that the wrong ones are below, with 99 % confidence, however many machines lie. It is None if
        this machine has run too few of them, and 0 if it has run them all.
    results : int
        Number of results from strangers.
    own_runs : int
        Number of runs on this machine that were drawn from them.
    doubted : int
        Number of accepted results of a machine that was caught later, which this machine could not run again.
    sentence : str
        The bound in words, which `print` shows.
    """

    wrong_below: float | None
    results: int
    own_runs: int
    doubted: int
    sentence: str

    def __str__(self) -> str:
        return self.sentence
