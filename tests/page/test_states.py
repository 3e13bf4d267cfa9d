"""Buttons and messages of both pages in the states that a teacher and a pupil meet."""

import io
import re

import pytest
from PIL import Image
from playwright.sync_api import expect

from nodes import GUESTS, until
from screen import Screen
from tabs import Impostor, Inviter, output

PIXELS = "(canvas) => [...canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height).data]"
GONE = "status of 410"


@pytest.mark.parametrize(("example", "values"), [("primes", "0..100"), ("mandelbrot", None)])
def test_the_examples_are_offered_and_run(server, screen, example, values):
    screen.open(server, "new")
    screen.button(example).click()
    expect(screen.page.get_by_label("Or an installed program")).to_have_value(example)
    screen.audit()
    if values:
        screen.page.get_by_label("Range of integers").fill(values)
    screen.button("Start the job").click()
    expect(screen.card("Result").locator("pre" if values else "canvas")).to_have_text("25" if values else "")
    screen.expect_state("done")


@pytest.mark.parametrize("way", ["offline", "stopped"])
def test_a_volunteer_who_returns_to_a_revoked_link_is_told_so(world, screen, way):
    node, page = Inviter(world, "--cpus", "0"), screen.page
    screen.tolerate("ERR_|status of (404|503)|WebSocket")
    node.lend(screen, "Zoe")
    if way == "stopped":
        screen.button("Stop").click()
    else:
        page.context.set_offline(True)
        expect(page.get_by_role("alert")).to_contain_text("This device is offline")
    output(node.command("invite", "--revoke"))
    page.context.set_offline(False)
    expect(page.get_by_role("alert")).to_contain_text("This invitation has ended")
    page.reload()
    expect(page.get_by_role("heading", level=1)).to_contain_text("has ended")


def test_the_projector_shows_each_short_job_with_its_time_also_after_a_restart(world, screen):
    node, page = Inviter(world, "--cpus", "1"), screen.page
    screen.tolerate("ERR_CONNECTION|ERR_INCOMPLETE")

    def expect_picture(printed):
        pixels = list(Image.open(io.BytesIO(printed)).convert("RGBA").tobytes())
        until(lambda: page.locator("canvas").evaluate(PIXELS) == pixels)
        expect(screen.tile("from start to end")).to_have_text(re.compile(r"^[\d.]*[1-9][\d.]*\s(ms|s)$"))

    screen.open(node.server, "projector")
    cached = ["run", "--cpus", "1", "mandelbrot", "0..9", "--", "16", "9"]
    first = output(node.command(*cached))
    for width in range(20, 26):
        expect_picture(output(node.start("mandelbrot", "0..9", "--", width, "9")))
    output(node.command(*cached))
    expect_picture(first)
    last = output(node.start("mandelbrot", "0..9", "--", "30", "9"))
    expect_picture(last)
    screen.open(world.restart(node.server, "--invite", "--cpus", "1"), "projector")
    expect_picture(last)


def test_a_download_is_offered_only_if_it_can_work(world, screen):
    node = Inviter(world, "--cpus", "1")
    screen.tolerate(GONE)
    screen.open(node.server, "peers")
    expect(screen.link("Show on a projector")).to_be_visible()
    expect(screen.link("Save a page of thanks")).to_have_count(0)

    large = ["0..4000", "--block", "500", "--", "1000", "4000"]
    for is_cancelled in [False, True]:
        run = node.start("mandelbrot", *(["0..20000", "--block", "8", "--", "9000", "20000"] if is_cancelled else large))
        jobs = until(lambda: [job for job in node.server.api("GET", "/jobs") if job["state"] == "running" and job["sealed"]])
        job = jobs[0]["job"]
        screen.open(node.server, f"jobs/{job}")
        if is_cancelled:
            node.server.api("POST", f"/jobs/{job}/cancel")
        run.communicate()
        screen.expect_state("cancelled" if is_cancelled else "done")
        screen.page.reload()
        expect(screen.card("Trust")).to_be_visible()
        expect(screen.page.get_by_role("link", name="Download")).to_have_count(0)


def test_a_refused_download_is_explained(server, screen):
    job = server.submit(GUESTS / "slow.wat", values=[["a"]], options=["--no-cache"])
    screen.tolerate(GONE)
    screen.open(server, f"jobs/{job}")
    expect(screen.link("Download output")).to_be_visible()
    refusal = {"message": "the files are not on this machine any more", "hint": "submit the job again"}
    screen.page.route("**/output", lambda route: route.fulfill(status=410, json=refusal))
    screen.link("Download output").click()
    expect(screen.dialog).to_contain_text("The files are not on this machine any more")
    screen.audit()


def test_a_job_whose_outputs_cannot_be_folded_has_failed(server, screen):
    job = server.api("POST", "/jobs", {"program": {"name": "mandelbrot"}, "range": "0..100", "args": ["32", "180"]})["job"]
    assert server.api("GET", f"/jobs/{job}?wait=60")["state"] == "failed"
    screen.open(server, f"jobs/{job}")
    screen.expect_state("failed")
    expect(screen.card("Diagnosis")).to_contain_text("the range must be 0..180")
    expect(screen.card("Trust")).to_be_visible()
    expect(screen.page.get_by_role("link", name="Download")).to_have_count(0)


def test_revoking_asks_first_and_the_thanks_can_be_saved_afterwards(world, screen):
    node = Inviter(world, "--cpus", "0")
    Impostor(node.link, "Zoe").follow(0)
    output(node.start(GUESTS / "slow.wat", ":::", *range(20)))
    screen.open(node.server, "peers")
    screen.button("Revoke the link").dblclick()
    assert node.server.api("GET", "/invitation")["link"]["url"] == node.link
    screen.page.keyboard.press("Escape")
    screen.button("Revoke the link").click()
    screen.audit()
    screen.button("Revoke it").dblclick()
    expect(screen.button("Invite volunteers")).to_be_visible()
    with screen.page.expect_download() as download:
        screen.link("Save a page of thanks").click()
    assert "1 volunteer" in download.value.path().read_text()
    assert node.server.api("GET", "/invitation")["link"] is None


def test_a_volunteer_who_closes_the_tab_and_returns_is_the_same(world, context, screen):
    node, first = Inviter(world, "--cpus", "0"), Screen(context.new_page())
    node.lend(first, "Zoe")
    output(node.start(GUESTS / "slow.wat", ":::", *range(20)))
    accepted = str(node.tab("Zoe", lambda tab: tab["accepted"])["accepted"])
    expect(first.page.locator("#accepted")).to_have_text(accepted)
    first.page.close()
    screen.origins.append(link := first.origins[0])
    screen.page.goto(link)
    expect(screen.page.get_by_label("Name of this device")).to_have_value("Zoe")
    expect(screen.page.locator("#accepted")).to_have_text(accepted)
    node.tab("Zoe", lambda tab: not tab["cores"])
    screen.button("Start").click()
    node.tab("Zoe", lambda tab: tab["cores"])
    assert [(it["number"], str(it["chunks"])) for it in node.server.api("GET", "/invitation")["volunteers"]] == [(1, accepted)]


def test_after_a_restart_each_count_says_what_it_counts(world, screen):
    node = Inviter(world, "--cpus", "1")
    screen.tolerate("ERR_CONNECTION|ERR_INCOMPLETE")
    Impostor(node.link, "Zoe", key="zoe").follow(0.01)
    job = node.server.submit(GUESTS / "slow.wat", values=[[str(value) for value in range(200)]], options=["--no-cache"])
    node.server.ended(job)

    def counts(server):
        return {(peer["here"], peer["tab"]): peer["sealed"] for peer in server.api("GET", f"/jobs/{job}/activity")["peers"]}

    before = counts(node.server)
    assert before[False, True] == node.tab("Zoe")["accepted"] > 0 and sum(before.values()) == 200
    node.server = world.restart(node.server, "--invite", "--cpus", "1")
    assert counts(node.server) == before
    Impostor(node.link, "Zoe", key="zoe").follow(0)
    screen.open(node.server, "peers")
    expect(screen.page.locator("td[data-label='Chunks since essaim started']")).to_have_text("0")
    screen.open(node.server, "projector")
    expect(screen.page.locator(".crowd b")).to_have_text(str(before[False, True]))
    expect(screen.page.get_by_role("group", name="volunteer", exact=True)).to_contain_text("of all jobs")
