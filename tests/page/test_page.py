"""The page in a real browser, with real nodes. `Screen.audit` checks each view with axe, and for overflow."""

import subprocess
from pathlib import Path

import pytest
from playwright.sync_api import expect

from nodes import ESSAIM, FUSSY, GUESTS, until

# Markup that leaves an element in the page if the page interprets it. It has no slash, so it can be the name of a file.
MARKUP = "<img id=planted src=x onerror=alert(1)><script id=planted>alert(2)"


@pytest.fixture(scope="module")
def small_job(server):
    """Finished job of 200 chunks, of which chunk 2 has failed."""
    values = ["x2" if number == 2 else f"v{number}" for number in range(200)]
    return server.ended(server.submit(FUSSY, values=[values], options=["--halt", "never"]))["job"]


def test_a_job_from_the_form_fills_the_map_and_is_cancelled(world, screen):
    # The server has no core, so no chunk can run until the peer resumes.
    peer = world.join("lab-3")
    peer.api("POST", "/node/pause")
    server, page = world.serve("--cpus", "0", "--peer", peer.address), screen.page
    screen.open(server)
    expect(page.get_by_role("heading", name="No jobs yet")).to_be_visible()
    screen.audit()

    # One chunk fails. The last chunk never ends, which keeps the job running.
    screen.link("New job").click()
    page.get_by_label("Program file").set_input_files(FUSSY)
    page.get_by_role("radio", name="Values").check()
    page.get_by_label("Lists of values").fill(" ".join(["a 'x marks the spot'", *(f"v{n}" for n in range(57)), "stuck"]))
    page.get_by_label("Continue after failures").check()
    page.get_by_label("More options").fill("--timeout 10m --retries 0")
    screen.button("Start the job").click()
    expect(screen.tile("chunks done")).to_have_text("0")
    until(lambda: screen.share("card") + screen.share("track"))
    assert screen.share("run") == 0

    peer.api("POST", "/node/resume")
    screen.expect_legend("58 done", "1 running", "1 failed")
    until(lambda: screen.share("run"), lambda share: share > 0.95)
    assert 0 < screen.share("bad") < 1 / 59
    expect(screen.tile("chunks done")).to_have_text("58")
    expect(screen.card("Machines")).to_contain_text("lab-3")
    expect(screen.card("Throughput").locator("canvas")).to_be_visible()
    expect(screen.card("Worth")).to_contain_text("Other machines ran 100 % of the finished chunks.")
    page.get_by_role("radio", name="By machine").check()
    expect(page.get_by_role("list", name="Legend")).to_contain_text("lab-3")
    screen.audit()

    # The second square is the failed chunk.
    screen.map.click(position={"x": 54, "y": 18})
    expect(screen.dialog.get_by_role("heading", name="Chunk 1")).to_be_visible()
    expect(screen.dialog.get_by_label("Error message")).to_contain_text("x marks the spot")
    expect(screen.dialog).to_contain_text("status 3")
    expect(screen.dialog.get_by_label("Log of standard error on")).to_contain_text("x marks the spot")
    screen.audit()
    screen.button("Close").click()

    screen.link("Swarm").click()
    expect(page.get_by_role("row", name="lab-3")).to_contain_text("direct")
    screen.audit()
    screen.link("Jobs").click()
    expect(page.get_by_role("row", name="fussy")).to_contain_text("58 of 60 chunks, 1 failed")
    screen.audit()

    page.get_by_role("link", name="fussy").click()
    screen.button("Cancel job").click()
    screen.audit()
    screen.button("Keep it running").click()
    assert [job["state"] for job in server.api("GET", "/jobs")] == ["running"]
    screen.button("Cancel job").click()
    screen.button("Cancel the job").click()
    screen.expect_state("cancelled")
    assert [job["state"] for job in server.api("GET", "/jobs")] == ["cancelled"]


def test_a_volunteer_sees_what_the_machine_has_done(world, screen):
    peer = world.join("lab-3")
    author = world.serve("--cpus", "0", "--peer", peer.address)
    own = {"trust": "own"}
    author.ended(author.submit(GUESTS / "slow.wat", name=f"{MARKUP[:30]}.wat", values=[["a", "b", "c"]], settings=own))
    author.submit(GUESTS / "loop.wat", values=[["a"]], settings=own)
    screen.open(peer, "jobs")
    expect(screen.page.get_by_role("heading", name="No jobs of your own")).to_be_visible()
    screen.link("See what it has done.").click()
    expect(screen.page.get_by_role("group", name="CPU time given")).to_contain_text("3 chunks in all")
    expect(screen.card("CPU time per day")).to_contain_text("3 chunks")
    expect(screen.card("Work by program")).to_contain_text(MARKUP[:30])
    expect(screen.card("Sandboxes")).to_contain_text("MiB")
    expect(screen.page.locator("#planted")).to_have_count(0)
    screen.audit()


def test_the_steps_of_a_pipeline_are_on_a_timeline(world, screen):
    key = world.folder / "key"
    key.touch(0o600)
    key.write_bytes(subprocess.check_output([ESSAIM, "swarm", "new", "lab"], env=world.environment))
    world.swarm = str(key)
    server = world.serve("--cpus", "1")
    screen.open(server, "steps")
    screen.audit()
    for name, guest in [(MARKUP, "echo"), ("second", "exit3")]:
        step = [ESSAIM, "exec", "-n", "--cpus=1", *world.where(server.home), f"--step={name}", "--", GUESTS / f"{guest}.wat"]
        assert subprocess.run(step, env=world.environment).returncode == (3 if guest == "exit3" else 0)
    expect(screen.page.locator(".gantt .step")).to_have_count(2)
    expect(screen.page.locator(".gantt .step.failed")).to_have_attribute("title", "second")
    expect(screen.page.get_by_role("table")).to_contain_text(MARKUP[:30])
    expect(screen.page.locator("#planted")).to_have_count(0)
    screen.audit()


def test_the_node_is_paused_resumed_and_finished(world, screen):
    server = world.serve("--cpus", "1", "--lend")
    screen.open(server, "peers")
    expect(screen.page.get_by_role("heading", name="No other machine lends its cores")).to_be_visible()
    screen.link("This machine").click()
    screen.button("Pause").click()
    screen.expect_state("paused")
    assert server.api("GET", "/node")["paused"]
    screen.audit()
    screen.button("Resume").click()
    expect(screen.button("Pause")).to_be_visible()
    assert not server.api("GET", "/node")["paused"]

    screen.tolerate("net::ERR_")
    screen.button("Finish").click()
    screen.button("Stop essaim").click()
    expect(screen.page.get_by_role("alert")).to_contain_text("essaim does not answer")
    assert until(server.process.poll, lambda status: status is not None) == 0
    screen.audit()


def test_a_job_is_detached_and_attached(world, screen):
    server = world.serve("--cpus", "0")
    job = server.submit(FUSSY, values=[["a", "b"]])
    screen.open(server, f"jobs/{job}")
    for button, state in [("Detach", "detached"), ("Attach", "running")]:
        screen.button(button).click()
        screen.expect_state(state)
        assert server.job(job)["state"] == state


def test_dropped_files_become_a_job_whose_output_is_downloaded(server, screen):
    page = screen.page
    screen.open(server)
    drop = """(files) => {
        const dataTransfer = new DataTransfer();
        for (const [name, text] of files) dataTransfer.items.add(new File([text], name));
        document.body.dispatchEvent(new DragEvent("drop", { dataTransfer, bubbles: true, cancelable: true }));
    }"""
    page.evaluate(drop, [["a.txt", "alpha"], ["echo.wat", (GUESTS / "echo.wat").read_text()], ["b.bin", "\0beta"]])
    page.get_by_label("One chunk per file").check()

    screen.tolerate("status of 422")
    page.get_by_label("More options").fill("--timeout soon")
    screen.button("Start the job").click()
    expect(page.get_by_role("alert")).to_contain_text("soon")
    expect(page.get_by_role("alert")).to_contain_text("Hint:")
    screen.audit()

    page.get_by_label("More options").clear()
    screen.button("Start the job").click()
    with page.expect_download() as download:
        screen.link("Download output").click()
    assert Path(download.value.path()).read_text() == "alpha\n\0beta\n"
    screen.map.click(position={"x": 54, "y": 18})
    expect(screen.dialog.get_by_label("Output")).to_have_text("00 62 65 74 61 0a")


def test_the_keyboard_alone_explores_the_map(server, small_job, screen):
    page, keys = screen.page, screen.page.keyboard
    screen.open(server, f"jobs/{small_job}")
    screen.expect_legend("199 done", "1 failed")
    until(lambda: keys.press("Tab") or screen.map.evaluate("(map) => map === document.activeElement"))
    spoken = page.locator("[aria-live]")
    moves = [("End", "199: done"), ("ArrowLeft", "198: done"), ("Home", "0: done"), ("ArrowUp", "0: done")]
    moves += [("ArrowRight", "1: done"), ("ArrowDown", None), ("ArrowUp", "1: done"), ("ArrowRight", "2: failed")]
    for key, text in moves:
        keys.press(key)
        if text:
            expect(spoken).to_contain_text(f"Chunk {text}")
        else:
            expect(spoken).not_to_contain_text("Chunk 1:")
    keys.press("Enter")
    expect(screen.dialog.get_by_label("Error message")).to_contain_text("x2")
    keys.press("Escape")
    expect(screen.map).to_be_focused()
    keys.press("ArrowRight")
    keys.press("Enter")
    expect(screen.dialog.get_by_label("Output")).to_have_text("v3")


def test_counts_are_true_where_a_cell_has_many_chunks(server, screen):
    failing = [1, 1234, 2499]
    values = [f"x{number}" if number in failing else f"v{number}" for number in range(2500)]
    job = server.submit(FUSSY, values=[values], options=["--halt", "never"])
    screen.open(server, f"jobs/{job}")
    screen.expect_state("done with failures")
    screen.expect_legend("2,497 done", "3 failed")
    expect(screen.tile("chunks done")).to_have_text("2,497")
    expect(screen.tile("chunks failed")).to_have_text("3")
    screen.audit()

    rows = screen.dialog.get_by_role("rowheader")
    screen.link("Show failed chunks").click()
    expect(rows).to_have_text([f"Chunk {number:,}" for number in failing])
    screen.audit()
    screen.button("Close").click()

    # A cell with a failure leads to its failed chunks first.
    width = server.api("GET", f"/jobs/{job}/map")["width"]
    assert width > 1
    screen.map.click(position={"x": 4, "y": 4})
    expect(rows).to_have_text(["Chunk 1"])
    screen.dialog.get_by_role("radio", name="All").click()
    expect(rows).to_have_text([f"Chunk {number}" for number in range(width)])
    screen.button("Close").click()

    screen.link("List").click()
    screen.button("Next").click()
    expect(rows).to_have_text([f"Chunk {number}" for number in range(50, 100)])


def test_a_failed_job_shows_its_fatal_chunk_and_is_removed(server, screen):
    job = server.submit(FUSSY, values=[["x-fatal"]])
    screen.open(server, f"jobs/{job}")
    screen.expect_state("failed")
    expect(screen.tile("chunk failed")).to_have_text("1")
    screen.link("Open chunk 0").click()
    expect(screen.dialog.get_by_label("Error message")).to_contain_text("x-fatal")

    screen.tolerate("status of 410")
    screen.button("Close").click()
    screen.button("Remove").click()
    screen.button("Remove the job").click()
    expect(screen.page.get_by_role("heading", name="Jobs", exact=True)).to_be_visible()
    assert not server.job(job)["stored"]
    screen.page.go_back()
    expect(screen.page.get_by_role("heading", name="The files of this job are gone")).to_be_visible()


def test_markup_of_a_program_appears_as_text(server, screen):
    page = screen.page
    job = server.submit(FUSSY, f"{MARKUP}.wat", values=[[f"x{MARKUP}", f"a{MARKUP}"]], options=["--halt", "never"])
    name = server.ended(job)["name"]
    assert "<img id=planted" in name
    screen.open(server)
    for route, element, text in [
        ("jobs", page.get_by_role("table"), name),
        (f"jobs/{job}", page.get_by_role("heading", level=1), name),
        (f"jobs/{job}", screen.card("Diagnosis"), "<img id=planted"),
        (f"jobs/{job}/chunks", screen.dialog, "a<img id=planted"),
        (f"jobs/{job}/chunks/0", screen.dialog.get_by_label("Error message"), f"x{MARKUP}"),
        (f"jobs/{job}/chunks/1", screen.dialog.get_by_label("Standard error"), f"a{MARKUP}"),
        (f"jobs/{job}/chunks/1", screen.dialog.get_by_label("Output"), f"a{MARKUP}"),
    ]:
        screen.visit(server, f"#/{route}")
        expect(element).to_contain_text(text)
        assert page.locator("#planted").count() == 0
    screen.audit()


def test_the_page_is_locked_without_the_right_token(server, screen):
    page = screen.page
    screen.visit(server)
    expect(page.get_by_role("heading", name="The address has no token")).to_be_visible()
    screen.audit()
    screen.tolerate("status of 401")
    screen.visit(server, f"#token={'0' * len(server.token)}")
    expect(page.get_by_role("heading", name="The token is wrong")).to_be_visible()
    screen.open(server)
    assert server.token not in page.url
    # Any site can link to the page with a wrong token.
    with page.expect_response(lambda response: response.status == 401):
        screen.visit(server, "#token=junk")
    page.reload()
    expect(page.get_by_role("navigation")).to_be_visible()


def test_a_hidden_tab_closes_its_event_stream_and_catches_up(server, screen):
    page = screen.page
    # A headless browser has no hidden tabs, so the test imitates one.
    hide = """(value) => {
        Object.defineProperty(document, "hidden", { value, configurable: true });
        document.dispatchEvent(new Event("visibilitychange"));
    }"""
    screen.open(server)
    with page.expect_event("requestfailed", lambda request: request.url.endswith("/events")):
        page.evaluate(hide, True)
    server.ended(server.submit(FUSSY, "meanwhile.wat", values=[["a"]]))
    page.evaluate(hide, False)
    expect(page.get_by_role("row", name="meanwhile")).to_contain_text("done")


def fill_values(server, screen, values):
    screen.open(server, "new")
    screen.page.get_by_label("Program file").set_input_files(GUESTS / "echo.wat")
    screen.page.get_by_role("radio", name="Values").check()
    screen.page.get_by_label("Lists of values").fill(values)


def started_output(screen, chunks):
    """Starts the job of the form, and returns its output."""
    page = screen.page
    with page.expect_response(lambda response: response.request.method == "POST" and response.url.endswith("/jobs")) as posted:
        screen.button("Start the job").click()
    expect(screen.tile("chunks done")).to_have_text(str(chunks))
    address = f"{posted.value.url}/{posted.value.json()['job']}/output"
    return page.request.get(address, headers=posted.value.request.headers).text()


@pytest.mark.parametrize("values", ["apple\npear\n42", "O'Hara D'Arcy 5\"", "red,apple\ngreen,pear\nblue,42"])
def test_the_form_loses_no_value(server, screen, values):
    fill_values(server, screen, values)
    assert started_output(screen, 3) == values.replace(" ", "\n").replace(",", "\t") + "\n"


def test_the_form_asks_about_a_doubtful_heading_and_shows_warnings(server, screen):
    fill_values(server, screen, "none\n1\n2")
    screen.button("Start the job").click()
    expect(screen.page.get_by_role("alert")).to_contain_text("The first row may have the names")
    assert started_output(screen, 3) == "none\n1\n2\n"

    screen.link("New job").click()
    screen.page.get_by_label("Lists of values").fill("Runs\ncity;n\nLyon;3\nOslo;4")
    screen.page.get_by_label("The first row has the names").check()
    assert started_output(screen, 2) == "Lyon\t3\nOslo\t4\n"
    expect(screen.page.get_by_role("status").filter(has_text="the title above it is left out")).to_be_visible()
    screen.audit()

    screen.link("New job").click()
    screen.page.get_by_label("Lists of values").fill("fig\nplum")
    assert started_output(screen, 2) == "fig\nplum\n"


def test_a_pasted_table_runs_once_per_row(server, screen):
    page = screen.page
    screen.open(server, "new")
    page.get_by_label("Program file").set_input_files(GUESTS / "args.wat")
    page.get_by_label("Arguments", exact=True).fill("{city}")
    page.get_by_role("radio", name="Values").check()
    rows = [f"Ann O'Hara\tLyon, France\t{number}" for number in range(70)]
    page.get_by_label("Lists of values").fill("name\tcity\tn\n" + "\n".join(rows) + "\n\t\t\n")
    expect(page.get_by_label("One run per row of a table")).to_be_checked()
    expect(page.get_by_label("The first row has the names")).to_be_checked()
    screen.audit()
    with page.expect_response(lambda response: response.request.method == "POST" and response.url.endswith("/jobs")) as posted:
        screen.button("Start the job").click()
    expect(screen.tile("chunks done")).to_have_text("70")
    output = page.request.get(f"{posted.value.url}/{posted.value.json()['job']}/output", headers=posted.value.request.headers)
    assert output.text() == "".join(f"args\nLyon, France\n{row}" for row in rows)
