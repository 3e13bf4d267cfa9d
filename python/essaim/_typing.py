"""Keyword arguments of the public methods, for type checkers. `Options` and `Executor.map` describe them."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from typing import Literal, TypedDict

Path = str | os.PathLike[str]


class CallOptions(TypedDict, total=False):
    """Keyword arguments of `Swarm.options`."""

    timeout: float | None
    memory: int | str | None
    retries: int
    trust: Literal["audit", "quorum", "own"] | None
    copies: int
    wrong_below: float | None
    allow_pickle: bool | None
    data: Mapping[str, Path | bytes]
    env: Mapping[str, str]
    seed: int | None
    cache: bool
    files: Path | Iterable[Path]
    outputs: Path | Iterable[Path]
    check: int
    cores: int
    needs: Iterable[str]
    gpus: float
    live: bool
    discard: bool


class SwarmOptions(CallOptions, total=False):
    """Keyword arguments of `Swarm` beside its named parameters."""

    ssh: Iterable[str]
    native: bool
    as_here: bool
    allow_read: Path | Iterable[Path]
    allow_write: Path | Iterable[Path]
    allow_network: bool
    scratch: Path


class ReadingOptions(TypedDict, total=False):
    """Keyword arguments of `Swarm.attach`."""

    timeout: float | None
    order_outputs: bool
    return_exceptions: bool
    progress: bool


class MapOptions(CallOptions, ReadingOptions, total=False):
    """Keyword arguments of `Swarm.map`."""

    chunksize: int | None
    buffersize: int | None
