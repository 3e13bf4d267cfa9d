"""Ordinary programs in pure Python. `programs.py NAME` runs one, and prints its result."""

import difflib
import heapq
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from fractions import Fraction
from random import Random


def integers() -> object:
    total = 0
    for step in range(10_000_000):
        total += step * step % 7
    return total


def floats() -> object:
    """Counts the points of a grid that are in the Mandelbrot set."""
    inside = 0
    for row in range(400):
        for column in range(400):
            a, b, x, y = column / 150 - 2, row / 200 - 1, 0.0, 0.0
            for _ in range(100):
                x, y = x * x - y * y + a, 2 * x * y + b
                if x * x + y * y > 4:
                    break
            else:
                inside += 1
    return inside


def calls() -> object:
    def fibonacci(n: int) -> int:
        return n if n < 2 else fibonacci(n - 1) + fibonacci(n - 2)

    return fibonacci(34)


def words() -> object:
    counts: dict[str, int] = {}
    for line in range(1_000_000):
        for word in f"Bee{line % 997} visits flower{line % 31}".lower().split():
            counts[word] = counts.get(word, 0) + 1
    return sorted(counts.items())[:3]


@dataclass
class Tree:
    key: int
    left: "Tree | None" = None
    right: "Tree | None" = None

    def inserted(self, key: int) -> "Tree":
        if key < self.key:
            return Tree(self.key, self.left.inserted(key) if self.left else Tree(key), self.right)
        return Tree(self.key, self.left, self.right.inserted(key) if self.right else Tree(key))

    def height(self) -> int:
        return 1 + max((child.height() for child in (self.left, self.right) if child), default=0)


def objects() -> object:
    """Fills a persistent search tree."""
    random, tree = Random(1), Tree(500_000)
    for _ in range(60_000):
        tree = tree.inserted(random.randrange(1_000_000))
    return tree.height()


def generators() -> object:
    """Counts the ways to place ten queens."""

    def boards(placed: tuple[int, ...]) -> Iterator[tuple[int, ...]]:
        if len(placed) == 10:
            yield placed
        for column in range(10):
            if all(column != other and abs(column - other) != len(placed) - row for row, other in enumerate(placed)):
                yield from boards((*placed, column))

    return sum(1 for _ in boards(()))


def lists() -> object:
    """Computes the edit distance of two texts."""
    one, other = ("".join(Random(seed).choices("ACGT", k=2_000)) for seed in [1, 2])
    above = list(range(len(other) + 1))
    for i, a in enumerate(one, 1):
        row = [i]
        for j, b in enumerate(other, 1):
            row.append(min(above[j] + 1, row[-1] + 1, above[j - 1] + (a != b)))
        above = row
    return above[-1]


def graph() -> object:
    """Finds the shortest paths in a grid with Dijkstra's algorithm."""
    random = Random(1)
    costs = {(x, y): random.randint(1, 9) for x in range(450) for y in range(450)}
    distances: dict[tuple[int, int], int] = {}
    queue = [(0, (0, 0))]
    while queue:
        distance, (x, y) = heapq.heappop(queue)
        if (x, y) not in distances:
            distances[x, y] = distance
            for near in [(x + 1, y), (x - 1, y), (x, y + 1), (x, y - 1)]:
                if near in costs and near not in distances:
                    heapq.heappush(queue, (distance + costs[near], near))
    return max(distances.values())


def fractions() -> object:
    return sum(Fraction(n % 17, n % 19 + 1) * Fraction(3, n % 7 + 1) for n in range(250_000))


def differences() -> object:
    texts = ["".join(Random(seed).choices("abcdefgh ", k=190)) for seed in range(400)]
    return round(sum(difflib.SequenceMatcher(None, a, b).ratio() for a, b in zip(texts, texts[1:])), 6)


PROGRAMS = [integers, floats, calls, words, objects, generators, lists, graph, fractions, differences]

if __name__ == "__main__":
    print({program.__name__: program for program in PROGRAMS}[sys.argv[1]]())
