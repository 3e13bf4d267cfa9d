"""Volunteers in numbers, in Firefox, and with large text."""

import pytest
from playwright.sync_api import expect

from firefox import COMMAND, firefox
from nodes import GUESTS, until
from screen import OVERFLOW, Screen
from tabs import Impostor, Inviter, output

FRACTAL = ["mandelbrot", "0..96", "--block", "4", "--", "128", "96"]


@pytest.mark.skipif(not COMMAND, reason="there is no Firefox on the PATH")
def test_firefox_computes_the_bytes_of_the_node(world):
    node, name = Inviter(world, "--cpus", "0"), "Firefox on Linux"
    with firefox() as (visit, evaluate):
        visit(node.link)
        evaluate("document.getElementById('switch').click()")
        node.tab(name, lambda tab: tab["cores"])
        for job in [FRACTAL, ["primes", "0..3000000", "--block", "100000"]]:
            before = node.tab(name)["accepted"]
            assert output(node.start(*job)) == node.alone(*job)
            assert node.tab(name)["accepted"] > before
        tab = node.tab(name)
        assert tab["right"] > 0 and tab["wrong"] == 0
        until(lambda: evaluate("document.getElementById('accepted').textContent") == str(tab["accepted"]))


def test_thirty_volunteers_all_help_and_their_counts_add_up(world):
    node, values = Inviter(world, "--cpus", "0", "--invite-trust"), range(900)
    for number in range(30):
        Impostor(node.link, f"pupil{number}").follow(0.2)
    until(node.tabs, lambda tabs: len(tabs) == 30)
    job = node.server.submit(GUESTS / "slow.wat", values=[[str(value) for value in values]], options=["--no-cache"])
    assert node.server.ended(job)["state"] == "done"
    assert output(node.command("results", job)).split() == [b"%d" % value for value in values]
    given = {it["name"]: it["chunks"] for it in node.server.api("GET", "/invitation")["volunteers"]}
    assert len(given) == 30 and min(given.values()) > 0
    shown = {it["name"]: it["sealed"] for it in node.server.api("GET", f"/jobs/{job}/activity")["peers"] if it["tab"]}
    assert shown == {f"{name} (phone)": chunks for name, chunks in given.items()}


def test_with_large_text_nothing_scrolls_sideways_on_a_phone(world, context, screen):
    node, guest = Inviter(world, "--cpus", "0"), Screen(context.new_page())
    node.lend(guest, "Zoe")
    job = node.server.api("POST", "/jobs", {"program": {"name": "mandelbrot"}, "range": "0..96", "args": ["128", "96"]})["job"]
    node.server.ended(job)
    expect(guest.page.locator("#percent")).to_have_text("done")

    def expect_fit(page):
        # A phone of 390 pixels enlarges its text by half by making the page narrower.
        page.set_viewport_size({"width": 260, "height": 560})
        expect(page.get_by_text("Loading…")).to_have_count(0)
        assert page.evaluate(OVERFLOW) == [], page.url

    expect_fit(guest.page)
    guest.button("Stop").click()
    expect_fit(guest.page)
    for route, last in [("jobs", "mandelbrot"), (f"jobs/{job}", "Worth"), ("new", "Options"), ("peers", "Zoe"),
                        ("machine", "Identity"), ("projector", "Zoe")]:
        screen.page.set_viewport_size({"width": 260, "height": 560})
        screen.open(node.server, route)
        expect(screen.page.get_by_text(last).first).to_be_visible()
        expect_fit(screen.page)
