"""A class: the link that lasts, the projector's view, results on the page, and the page of thanks."""

import io
import json
import re
import signal
from urllib.error import HTTPError
from urllib.parse import quote

import pytest
from PIL import Image
from playwright.sync_api import expect

from nodes import CLIENT, GUESTS, until
from screen import Screen
from tabs import LAN, Impostor, Inviter, output

MARKUP = "<img src=x onerror=alert(1)>"
PIXELS = "(canvas) => [...canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height).data]"


def test_one_link_serves_three_commands_and_a_reloaded_page_goes_on(world, screen):
    node, page = Inviter(world, "--cpus", "0"), screen.page
    screen.tolerate("ERR_CONNECTION|ERR_EMPTY|ERR_SOCKET|503|WebSocket")
    node.lend(screen, "Zoe", node.link[:-1])
    node.server.process.send_signal(signal.SIGINT)
    node.server.process.wait()

    def start(count):
        expect(page.get_by_role("alert")).to_contain_text("goes on by itself")
        return node.start("--invite", "--json", GUESTS / "slow.wat", ":::", *range(count))

    def finish(count):
        printed, messages = start(count).communicate()
        events = [json.loads(line) for line in messages.splitlines()]
        assert printed.split() == [b"%d" % value for value in range(count)]
        assert next(event["url"] for event in events if event["event"] == "invited") == node.link
        (tab,) = events[-1]["tabs"]
        assert tab["name"] == "Zoe" and next(event["by"] for event in events if "by" in event)["0" * 64] == tab["accepted"] > 0
        return tab["accepted"]

    def shown(name):
        return int(page.locator(name).inner_text())

    first = finish(8)
    job = start(5000)
    before = until(lambda: shown("#accepted"), lambda count: count > first)
    page.reload()
    expect(page.get_by_label("Name of this device")).to_have_value("Zoe")
    assert min(shown("#accepted"), shown("#run")) >= before
    before = until(lambda: shown("#accepted"), lambda count: count > before + 2)
    job.send_signal(signal.SIGINT)
    job.communicate()
    finish(9)
    until(lambda: shown("#accepted") > before)
    expect(page.locator("#number")).to_have_text("as volunteer #1")


def test_the_short_address_leads_to_the_link_until_somebody_guesses(world):
    node = Inviter(world, "--cpus", "0")
    host, code = node.server.api("GET", "/invitation")["link"]["short_url"].split("/")
    assert CLIENT.open(f"http://{host}/{code}").url == node.link
    for guess in [f"{(int(code.replace('-', '')) + 1) % 10**8:08}"] * 20 + [code]:
        with pytest.raises(HTTPError, match="404"):
            CLIENT.open(f"http://{host}/{guess}")
    assert CLIENT.open(node.link).status == 200


def test_without_tls_a_video_keeps_the_screen_on_or_the_page_warns_before_start(world, browser, screen):
    node, warning = Inviter(world, "--cpus", "0"), "cannot keep the screen on"
    node.lend(screen, "Zoe")
    expect(screen.page.get_by_text(warning)).to_be_hidden()
    until(lambda: screen.page.locator("video").evaluate("(video) => !video.paused && video.currentTime > 0"))
    with browser.new_context(user_agent="iPhone Safari/605") as context:
        (page := context.new_page()).goto(node.link.replace("127.0.0.1", LAN))
        expect(page.get_by_text(warning)).to_be_visible()


def test_few_results_of_a_trusted_class_are_checked_but_its_first_one_is(world):
    node, values = Inviter(world, "--cpus", "0", "--invite-trust"), range(600)
    liar = Impostor(node.link, "liar")
    job = node.start(GUESTS / "slow.wat", ":::", "a")
    liar.answer(lambda _: b"wrong")
    assert output(job) == b"a\n"
    liar.socket.close()
    for number in range(10):
        Impostor(node.link, f"pupil{number}").follow(0.02)
    assert output(node.start(GUESTS / "slow.wat", ":::", *values)).split() == [b"%d" % value for value in values]
    assert 0 < sum(tab["right"] for tab in node.tabs()) <= len(values) / 15


def test_the_projector_draws_the_picture_and_thanks_name_only_those_who_agree(world, context, screen):
    node = Inviter(world, "--cpus", "0", "--invite-name", f"Ada{MARKUP}", "--invite-about", f"\u202e{MARKUP}")
    guest, page = Screen(context.new_page()), screen.page
    node.lend(guest, MARKUP)
    expect(guest.page.locator("#about")).to_have_text(rf"\u202e{MARKUP}")
    # The second name has a Cyrillic letter.
    twins = [Impostor(node.link, quote(name)) for name in ["Zoe", "Z\u043ee"]]
    screen.open(node.server, "projector")
    expect(page.get_by_role("heading", level=1)).to_have_text(f"Help Ada{MARKUP}")
    expect(page.get_by_role("listitem").locator("small:first-child")).to_have_text(["#1", "#2", "#3"])
    for twin in twins:
        twin.socket.close()
    job = node.start("mandelbrot", "0..48", "--block", "4", "--", "64", "48")
    pixels = list(Image.open(io.BytesIO(output(job))).convert("RGBA").tobytes())
    until(lambda: page.locator("canvas").evaluate(PIXELS) == pixels)
    expect(page.get_by_role("listitem")).to_have_text([f"#1{MARKUP}{node.tab(MARKUP)['accepted']}"])
    screen.audit()

    guest.page.get_by_text("Settings:").click()
    for agrees in [False, True]:
        guest.page.get_by_role("checkbox").set_checked(agrees)
        until(lambda: node.server.api("GET", "/invitation")["volunteers"][0]["is_named"] == agrees)
        output(node.command("invite", "--thanks", file := world.folder / "thanks.html"))
        assert node.link.split("/")[-2] not in file.read_text()
        screen.origins.append(file.as_uri())
        page.goto(file.as_uri())
        unnamed = "1 volunteer who did not ask to be named"
        expect(page.get_by_role("rowheader")).to_have_text(f"#1 {MARKUP}" if agrees else unnamed)
        screen.audit()
    screen.open(node.server, "projector")
    screen.button(MARKUP).click()
    expect(screen.button("(hidden)")).to_be_visible()
    output(node.command("invite", "--thanks", file))
    assert "1 volunteer who did not ask to be named" in file.read_text()
    guest.assert_clean()


def test_an_interrupted_job_does_not_replace_the_picture_of_the_thanks(world, screen):
    node = Inviter(world, "--cpus", "0", "--invite-trust")
    node.lend(screen, "Zoe")

    def picture():
        # This request lets the node save what it has.
        node.server.api("GET", "/invitation")
        output(node.command("invite", "--thanks", file := world.folder / "thanks.html"))
        return re.findall(r"data:image/bmp[^\"]+", file.read_text())

    output(node.start("mandelbrot", "0..48", "--block", "4", "--", "64", "48"))
    whole = until(picture)
    accepted = node.tab("Zoe")["accepted"]
    job = node.start("mandelbrot", "0..8640", "--block", "1", "--", "15360", "8640")
    until(lambda: node.tab("Zoe")["accepted"] > accepted)
    [large] = until(lambda: [one["job"] for one in node.server.api("GET", "/jobs") if one["chunks"] == 8640])
    node.server.api("POST", f"/jobs/{large}/cancel")
    job.communicate()
    assert picture() == whole


def test_the_thanks_follow_a_choice_that_is_made_after_stop(world, screen):
    node, page = Inviter(world, "--cpus", "0"), screen.page
    screen.tolerate("ERR_INTERNET_DISCONNECTED")
    node.lend(screen, "Zoe", is_named=True)
    output(node.start(GUESTS / "slow.wat", ":::", *range(40)))
    expect(page.locator("#accepted")).not_to_have_text("0")
    screen.button("Stop").click()

    def thanks():
        output(node.command("invite", "--thanks", file := world.folder / "thanks.html"))
        return file.read_text()

    assert "Zoe" in thanks()
    for agrees in [False, True]:
        page.get_by_role("checkbox").set_checked(agrees)
        until(lambda: ("Zoe" in thanks()) == agrees)
    page.context.set_offline(True)
    page.get_by_role("checkbox").uncheck()
    expect(page.get_by_role("alert")).to_contain_text("does not know that you want no thanks")
    page.context.set_offline(False)
    until(lambda: "Zoe" not in thanks())


def test_the_page_of_a_job_shows_a_table_or_an_image_and_names_its_download(server, screen):
    Image.new("RGB", (1, 1), (1, 2, 3)).save(image := io.BytesIO(), "png")
    for content, ending in [(f'a,b\r\n"x,""y""",{MARKUP}\r\n'.encode(), ".csv"), (image.getvalue(), ".png")]:
        inputs = [{"name": "in", "hash": server.api("POST", "/files", content)["hash"]}]
        screen.open(server, f"jobs/{server.submit(GUESTS / 'through.wat', inputs=inputs, options=['--per-file'])}")
        if ending == ".csv":
            expect(screen.card("Result").get_by_role("cell")).to_have_text(["a", "b", 'x,"y"', MARKUP])
            screen.audit()
        else:
            assert screen.card("Result").locator("canvas").evaluate(PIXELS) == [1, 2, 3, 255]
        with screen.page.expect_download() as download:
            screen.link("Download output").click()
        assert download.value.suggested_filename.endswith(ending)


def test_the_page_blocks_and_allows_a_person(world, screen):
    peer = world.join("lab")
    author = world.serve("--cpus", "0", "--name", "ada", "--peer", peer.address)
    author.submit(GUESTS / "slow.wat", range="0..100000", options=["--block", "1"])
    screen.open(peer, "machine")
    people = screen.card("People who have asked")
    expect(people.get_by_role("rowheader")).to_contain_text("@adaslow")
    for verb, jobs in [("Block", 0), ("Allow", 1)]:
        people.get_by_role("button", name=verb).click()
        until(lambda: len(peer.api("GET", "/node")["jobs"]) == jobs)
    screen.audit()
