"""Module of a user, beside the script that uses it."""

import os

SCALE = 3
UNUSED = open(os.devnull)
UNUSED.close()


def scaled(x):
    return SCALE * x


class Box:
    def __init__(self, content):
        self.content = content

    def __eq__(self, other):
        return isinstance(other, Box) and self.content == other.content
