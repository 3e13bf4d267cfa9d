"""The job on a volunteer's page, on the projector and on the page of thanks. Only a job that is open to the link gets there."""

import base64
import datetime
import io
import json
import re
import signal
from urllib.parse import quote

from PIL import Image
from playwright.sync_api import expect

from nodes import CLIENT, GUESTS, until
from tabs import Impostor, Inviter, output

MARKUP = "<img src=x onerror=alert(1)>"
# Twelve chunks of 20 rows each. A row of a bitmap of this width needs padding.
FRACTAL = ["mandelbrot", "0..240", "--block", "20", "--", "319", "240"]
ENDLESS = {"range": "0..100000", "options": ["--block", "1"]}


def pixels(url):
    """Returns the pixels of the image in a data URL, in RGB."""
    return Image.open(io.BytesIO(base64.b64decode(url.split(",")[1]))).convert("RGB").tobytes()


def shown_job(node, key=""):
    return json.load(CLIENT.open(f"{node.link}about?key={key}"))["job"]


def rows(node, job, since=0):
    return CLIENT.open(f"{node.link}picture?job={job[:8]}&since={since}").read()


def test_a_volunteer_sees_the_progress_and_its_own_chunks_instead_of_a_form(world, screen):
    node, page = Inviter(world, "--cpus", "0", "--invite-trust"), screen.page
    node.lend(screen, "Zoe")
    output(node.start(GUESTS / "slow.wat", ":::", "a"))
    expect(page.get_by_text("chunk computed", exact=True)).to_be_visible()
    expect(page.locator("#count")).to_have_text("1 of 1 chunk")

    job = node.server.submit(GUESTS / "slow.wat", name=f"{MARKUP}.wat", **ENDLESS)
    expect(page.get_by_role("heading", level=1)).to_have_text("You are helping teacher")
    expect(page.locator("#title")).to_contain_text(MARKUP)
    expect(page.locator("#count")).to_have_text(re.compile(r"^[1-9]\d* of 100,000 chunks$"))
    expect(page.locator("#cells i")).to_have_count(240)
    expect(page.locator("#cells .own").first).to_be_visible()
    expect(page.get_by_role("textbox")).to_be_hidden()
    expect(page.get_by_role("slider")).to_be_hidden()
    assert not re.search("will compute|After Start|piece", page.locator("main").inner_text())
    assert shown_job(node, "another")["own"] == {"chunks": 0, "cells": [], "rectangles": []}
    screen.audit()

    node.server.api("POST", f"/jobs/{job}/cancel")
    expect(page.locator("#count")).to_contain_text("The job has ended")
    screen.button("Stop").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Thank you for helping teacher")
    expect(page.get_by_role("textbox")).to_be_visible()
    screen.audit()


def test_the_picture_reaches_a_volunteer_before_the_command_ends_and_stands_in_the_thanks(world, screen):
    node, page = Inviter(world, "--cpus", "0"), screen.page
    screen.tolerate("ERR_CONNECTION|ERR_EMPTY|ERR_SOCKET|503|WebSocket")
    node.lend(screen, "Zoe")
    node.server.process.send_signal(signal.SIGINT)
    node.server.process.wait()
    days = {datetime.date.today()}
    picture = Image.open(io.BytesIO(output(node.start("--invite", *FRACTAL))))
    days.add(datetime.date.today())

    expect(page.locator("#percent")).to_have_text("done")
    until(lambda: pixels(page.locator("canvas").evaluate("(canvas) => canvas.toDataURL()")) == picture.tobytes())
    tops = re.findall(r"M0 (\d+)h319v20h", page.locator("#outlines").get_attribute("d"))
    assert tops and {int(top) for top in tops} <= set(range(0, 240, 20))
    expect(page.locator("#own")).to_have_text(f"{len(tops)} by you")
    expect(page.locator("#accepted")).to_have_text(str(len(tops)))
    screen.audit()

    output(node.command("invite", "--thanks", file := world.folder / "thanks.html"))
    screen.origins.append(file.as_uri())
    page.goto(file.as_uri())
    assert page.get_by_role("listitem").inner_text() in [f"“mandelbrot”, {day.day} {day:%B %Y}" for day in days]
    image = page.get_by_role("img", name="Picture of the result")
    assert image.evaluate("(image) => image.naturalWidth") == 319
    assert pixels(image.get_attribute("src")) == picture.tobytes()
    screen.audit()


def test_a_large_picture_grows_in_bounded_parts(world):
    node = Inviter(world, "--cpus", "1")
    node.start("mandelbrot", "0..20000", "--block", "32", "--", "20000", "20000")
    first = until(lambda: shown_job(node), lambda job: job and job["size"])
    until(lambda: shown_job(node)["sealed"] > first["sealed"])
    new, whole = rows(node, first["id"], first["sealed"]), rows(node, first["id"])
    assert first["size"] == [625, 625] and not first["has_ended"]
    assert 0 < len(new) < len(whole) and len(new) % (2 + 4 * 625) == 0


def test_neither_the_projector_nor_the_link_shows_a_job_that_was_not_open_to_it(world, screen):
    node, page = Inviter(world, "--cpus", "1"), screen.page
    output(node.start(*FRACTAL))
    earlier = until(lambda: shown_job(node), lambda job: job and job["has_ended"])["id"]
    assert len(rows(node, earlier)) == 240 * (2 + 4 * 319)
    output(node.command("invite", "--revoke"))
    node.server.ended(node.server.submit(GUESTS / "picky.wat", name="secret.wat", values=[["x"]]))
    node.link = output(node.command("invite")).decode().strip()
    output(node.start("--strict", *FRACTAL))
    node.server.submit(GUESTS / "slow.wat", name="secret.wat", range="0..100000", options=["--block", "1", "--strict"])

    jobs = until(lambda: node.server.api("GET", "/jobs"), lambda jobs: len(jobs) == 4)
    screen.open(node.server, "projector")
    expect(screen.tile("for the first job")).to_have_text("Ready")
    assert node.server.api("GET", "/invitation")["jobs"] == [] and shown_job(node) is None
    assert [rows(node, job["job"]) for job in jobs] == [b""] * 4

    output(node.start(*FRACTAL))
    expect(screen.tile("of “mandelbrot”")).to_have_text("100 %")
    assert "secret" not in page.content()


def test_the_projector_has_room_for_the_names_of_a_class(world, screen):
    node, page = Inviter(world, "--cpus", "1"), screen.page
    cut = """(names) => names.filter((name) => name.scrollWidth > name.clientWidth || name.scrollHeight > name.clientHeight
        || name.getBoundingClientRect().bottom > innerHeight).length"""
    output(node.start(*FRACTAL))
    screen.open(node.server, "projector")
    expect(page.locator("canvas")).to_be_visible()
    pupils = []
    for count in [10, 30]:
        for number in range(len(pupils), count):
            pupils.append(Impostor(node.link, quote(f"Chrome on Android {number}")))
            pupils[-1].follow(0)
        expect(page.locator(".crowd button")).to_have_count(count)
        screen.audit()
        page.set_viewport_size({"width": 1280, "height": 720})
        assert page.locator(".crowd button").evaluate_all(cut) == 0
        assert page.locator("canvas").bounding_box()["height"] > 200


def test_a_finished_job_shows_its_result_first(server, screen):
    screen.open(server, f"jobs/{server.submit(GUESTS / 'slow.wat', range='0..8', options=['--block', '1'])}")
    expect(screen.card("Result")).to_be_visible()
    expect(screen.page.locator("main > :is(section, .tiles)").first).to_have_attribute("aria-label", "Result")
    screen.audit()
