"""Writes the page's pictures for the documentation: `ESSAIM_SCREENSHOTS=docs/pictures pytest tests/page -k screenshots`."""

import io
import math
import os
import re
from pathlib import Path

import pytest
from PIL import Image
from playwright.sync_api import expect

from nodes import GUESTS, until
from screen import Screen
from tabs import Inviter, output

FOLDER = os.environ.get("ESSAIM_SCREENSHOTS")
CHUNKS = 900
DEVICES = ["Front row, left", "Chrome on Android", "Table by the window", "Safari on iPhone", "Lab PC 12", "Firefox on Linux"]


def with_palette(picture):
    """Reduces a picture to its 256 most frequent colours. Pillow's own methods would tint the large plain areas."""
    colours = [colour for _, colour in sorted(picture.getcolors(1 << 24), reverse=True)]
    palette = colours[:256]
    nearest = {colour: palette.index(min(palette, key=lambda entry: math.dist(entry, colour))) for colour in colours}
    reduced = Image.frombytes("P", picture.size, bytes(map(nearest.get, picture.get_flattened_data())))
    reduced.putpalette([part for colour in palette for part in colour])
    return reduced


@pytest.mark.skipif(not FOLDER, reason="optional: ESSAIM_SCREENSHOTS names no folder")
def test_screenshots_of_a_running_job(world, screen):
    peers = [world.join("lab-3"), world.join("workstation")]
    for peer in peers:
        peer.api("POST", "/node/pause")
    server = world.serve("--cpus", "1", "--name", "laptop", "--peer", peers[0].address, "--peer", peers[1].address)
    page = screen.page
    program = world.folder / "simulate.wat"
    program.write_text((GUESTS / "slow.wat").read_text())
    job = server.submit(program, range=f"0..{CHUNKS}", options=["--block", "1"])
    # The peers resume one after another, so that the charts show the job spreading.
    for peer, share in zip(peers, [0.06, 0.18]):
        server.job(job, lambda state: state["sealed"] >= share * CHUNKS)
        peer.api("POST", "/node/resume")
    server.job(job, lambda state: state["sealed"] >= 0.5 * CHUNKS)
    screen.open(server, f"jobs/{job}")
    pictures = {}
    for scheme, colouring in [("light", "By machine"), ("dark", "By state")]:
        page.emulate_media(color_scheme=scheme)
        page.get_by_role("radio", name=colouring).check()
        for width in [390, 820, 1600]:
            page.set_viewport_size({"width": width, "height": 900})
            until(lambda: screen.map.locator("canvas").evaluate("(canvas) => canvas.width === canvas.clientWidth"))
            screen.expect_state("running")
            pictures[f"page-{width}-{scheme}.png"] = Image.open(io.BytesIO(page.screenshot(full_page=True))).convert("RGB")
    for name, picture in pictures.items():
        with_palette(picture).save(Path(FOLDER, name), optimize=True)


@pytest.mark.skipif(not FOLDER, reason="optional: ESSAIM_SCREENSHOTS names no folder")
def test_screenshots_of_a_class(world, browser, screen):
    node = Inviter(world, "--cpus", "0", "--invite-name", "Prof. Ada", "--invite-about", "We draw a fractal.", "--invite-trust")
    # Pages of one profile would be one volunteer.
    guests = [Screen(browser.new_page(locale="en-US")) for _ in DEVICES]
    for number, (guest, name) in enumerate(zip(guests, DEVICES)):
        node.lend(guest, name, is_named=number < 4)

    def save(page, name, width, height):
        page.set_viewport_size({"width": width, "height": height})
        for scheme in ["light", "dark"]:
            page.emulate_media(color_scheme=scheme)
            page.wait_for_timeout(700)
            picture = Image.open(io.BytesIO(page.screenshot(full_page=True))).convert("RGB")
            picture.quantize(method=Image.Quantize.FASTOCTREE).save(Path(FOLDER, f"{name}-{scheme}.png"), optimize=True)

    screen.open(node.server, "projector")
    job = node.start("mandelbrot", "0..2880", "--block", "16", "--", "5120", "2880")
    expect(screen.tile("of “mandelbrot”")).to_have_text(re.compile(r"^[4-9]\d"))
    save(screen.page, "projector", 1280, 720)
    save(guests[0].page, "volunteer", 390, 760)
    output(job)
    output(node.command("invite", "--thanks", file := world.folder / "thanks.html"))
    guests[0].page.goto(file.as_uri())
    save(guests[0].page, "thanks", 800, 900)
    for guest in guests:
        guest.page.close()
