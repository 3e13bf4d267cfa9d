"""The table: figures of all runs, as text."""

import contextlib
import os
import platform
import statistics
from pathlib import Path

from .systems import LABELS, TITLES

# Greatest ratio between the calibrations before and after a run.
STEADY = 1.1
# Greatest efficiency that the noise of a good calibration explains.
POSSIBLE = 1.03


def told(line):
    if "outcome" in line:
        return f"{line['outcome']}  {line['wall']:.2f} s"
    if "micros" in line:
        return f"{line['count']:>7} items  {line['micros']:10.2f} us per item"
    if "efficiency" in line:
        return f"efficiency {line['efficiency']:.3f}  {line['wall']:.2f} s"
    return f"{line['wall']:.3f} s"


def summed(runs):
    """Returns one row per system and figure: median, minimum and maximum of the rounds."""
    figures = {}
    for line in runs:
        if "outcome" in line:
            continue
        whole = [("whole", "whole_micros", "whole_efficiency")] if "whole" in line else []
        for way, micros, efficiency in [("", "micros", "efficiency"), *whole]:
            if "micros" in line:
                values = {"micros": line[micros]}
            elif "efficiency" in line:
                values = {"efficiency": line[efficiency], "seconds": line[way or "wall"]}
            else:
                values = {"seconds": line["wall"]}
            for figure, value in values.items():
                key = (line["workload"], line.get("count") if line["workload"] == "W1" else None, line["system"], way, figure)
                figures.setdefault(key, []).append(value)
    return [
        {
            "workload": workload, "count": count, "system": system, "way": way, "figure": figure,
            "median": statistics.median(values), "least": min(values), "most": max(values), "rounds": len(values),
        }
        for (workload, count, system, way, figure), values in figures.items()
    ]


def show(rows, args):
    """Prints the table: one part per workload, the best system first, with median, minimum and maximum."""
    print(f"{machine()}; medians of {args.rounds}, then minimum and maximum" + ("; QUICK: sizes are tiny" if args.quick else ""))
    main_figure = {"W1": "micros", "W4": "seconds", "W5": "seconds"}
    for workload in args.workloads:
        figure = main_figure.get(workload, "efficiency")
        those = [row for row in rows if row["workload"] == workload and row["figure"] == figure]
        for count in sorted({row["count"] for row in those}, key=lambda count: count or 0):
            title = TITLES[workload] + (f", {count:,} of them" if count else "")
            print(f"\n{title}")
            best_first = sorted((row for row in those if row["count"] == count), key=lambda row: row["median"])
            if figure == "efficiency":
                best_first.reverse()
            rayon = next((row["median"] for row in best_first if row["system"] == "rayon"), None)
            for row in best_first:
                label = LABELS[row["system"]] + (", whole command" if row["way"] else "")
                print(f"  {label:<30}{figures_of(workload, row, rayon, rows)}")


def doubts(runs: list[dict]) -> list[str]:
    """Returns the reasons why the calibration of the efficiencies cannot be believed."""
    timed = [line for line in runs if "efficiency" in line]
    unsteady = sum(max(line["before"], line["after"]) > STEADY * min(line["before"], line["after"]) for line in timed)
    impossible = sum(line["efficiency"] > POSSIBLE for line in timed)
    reasons = [
        (unsteady, f"the machine's speed changed by more than {STEADY - 1:.0%} during {unsteady} of {len(timed)} runs"),
        (impossible, f"{impossible} of {len(timed)} runs were faster than the best possible time"),
    ]
    return [text for count, text in reasons if count]


def show_doubts(runs: list[dict]) -> None:
    if reasons := doubts(runs):
        print(f"\nThe efficiencies cannot be believed: {'; '.join(reasons)}.")
        print("hint: run the comparison again while the machine is idle")


def show_losses(runs):
    print(f"\n{TITLES['W7']}")
    for system in LABELS:
        those = [line for line in runs if line["workload"] == "W7" and line["system"] == system]
        for outcome in sorted({line["outcome"] for line in those}):
            walls = [line["wall"] for line in those if line["outcome"] == outcome]
            print(f"  {LABELS[system]:<30}{len(walls):>3} of {len(those)}: {outcome}, after {statistics.median(walls):.2f} s")


def figures_of(workload, row, rayon, rows):
    low, middle, high = row["least"], row["median"], row["most"]
    if workload == "W1":
        return f"{middle:>10.2f}  {low:>9.2f} – {high:.2f}"
    if workload == "W5":
        return f"{middle * 1e3:>10.1f}  {low * 1e3:>9.1f} – {high * 1e3:.1f}"
    if workload == "W4":
        times = f"{middle / rayon:.2f} x" if rayon else ""
        return f"{middle:>10.2f}  {low:>9.2f} – {high:.2f}  {times:>9}"
    same = lambda other: all(other[name] == row[name] for name in ("workload", "system", "way"))
    seconds = next(other["median"] for other in rows if other["figure"] == "seconds" and same(other))
    return f"{middle:>10.3f}  {low:>9.3f} – {high:.3f}  {seconds:>7.2f} s"


def machine():
    name = platform.processor() or platform.machine()
    with contextlib.suppress(OSError, StopIteration):
        lines = Path("/proc/cpuinfo").read_text().splitlines()
        name = next(line.split(":", 1)[1].strip() for line in lines if line.startswith("model name"))
    return f"{name}, {os.cpu_count()} cores, {platform.system()} {platform.release()}"
