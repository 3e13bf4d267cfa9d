"""Rewrites the node's hints, which are worded for the command `essaim`, for users of this package."""

from __future__ import annotations

import re

_SPELLINGS = {
    "--as-here": "as_here",
    "--block": "chunksize=…",
    "--copies 2": "copies=2",
    "--copies": "copies=…",
    "--cores": "cores=…",
    "--cpus 0": "cpus=0",
    "--cpus 1": "Swarm(cpus=1)",
    "--cpus there": "the machine's cores: Swarm(cpus=…) on this one, `essaim join --cpus` on another",
    "--cpus": "Swarm(cpus=…)",
    "--home": "Swarm(home=…)",
    "--in": "files=[…]",
    "--needs": "needs=[…]",
    "--no-cache": "cache=False",
    "--peer": "Swarm(peers=[…])",
    "--public": "Swarm(public=True)",
    "--swarm": "Swarm(swarm=…)",
    "--timeout": "swarm.options(timeout=…)",
    "--trust own": 'trust="own"',
    "--trust quorum": 'trust="quorum"',
    "--trust": "trust=…",
    "--wrong-below 100%": "wrong_below=1.0",
    "--wrong-below": "wrong_below=…",
    "`essaim attach": "swarm.attach()",
    "`essaim explain": "job.explain()",
    "`essaim peers": "swarm.peers()",
}
# Options that have a spelling together with their values.
_PHRASES = "|".join(rf"{re.escape(words)}(?!\w)" for words in _SPELLINGS if words.startswith("--") and " " in words)
# Command between backticks, or option with the name of its value.
_PART = re.compile(rf"(`essaim \w+)[^`]*`|({_PHRASES}|(?<![\w-])--[a-z][a-z-]*)(?: [A-Z]+\b)?")
_OF_NODE = " (options of `essaim join` on another machine, and of Swarm(node_options=[…]) on this one)"


def in_python(hint: str) -> str:
    """Returns a hint with the options and methods of `Swarm`. Commands that have no method stay as they are."""
    hint = re.sub(r"`--serve '?(.*?)'?`", lambda found: f"Swarm(as_here=True, files=[{found[1]!r}])", hint)
    text = _PART.sub(lambda found: _SPELLINGS.get(found[1] or found[2], found[0]), hint)
    return text + _OF_NODE * any(found[2] for found in _PART.finditer(text))


def in_messages(text: str) -> str:
    """Returns the messages of a node, with its hints as `in_python` returns them."""
    return re.sub(r"(?<=hint: ).*", lambda found: in_python(found[0]), text)
