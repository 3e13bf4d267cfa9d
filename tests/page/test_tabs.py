"""The volunteers' page in a real browser: what it shows, what it computes, and how it recovers."""

import json
import subprocess
import sys
from pathlib import Path

import pytest
from playwright.sync_api import expect

from nodes import ESSAIM, GUESTS, ROOT, World, until
from screen import Screen
from tabs import Inviter, Proxy, output

INTERPRETER = ROOT / "python/essaim/interpreter/python.wasm"
MARKUP = "<img src=x onerror=alert(1)>"
VALUES = [":::", *map(str, range(12))]


@pytest.fixture(scope="module")
def lent(browser):
    """Node without cores, and a tab that works for it."""
    with World() as world, browser.new_context() as context:
        node, screen = Inviter(world, "--cpus", "0"), Screen(context.new_page())
        for name, text in {"data/a.txt": "honey\n", "data/deep/b.txt": "wax\n" * 400_000, "x.bin": "x" * 200_000}.items():
            (world.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (world.folder / name).write_text(text)
        (world.folder / "text").write_text("".join(f"bee{number * number % 997}\t{number}\n" for number in range(40_000)))
        node.lend(screen, "Ada")
        yield node
        screen.assert_clean()


def in_tab(node, run):
    """Returns the result of `run`, and checks that the node has confirmed results of the tab, and rejected none."""
    before, result = node.tab("Ada"), run()
    after = node.tab("Ada", lambda tab: tab["right"] + tab["wrong"] > before["right"] + before["wrong"])
    assert after["wrong"] == before["wrong"]
    return result


def test_a_phone_works_only_between_start_and_stop(world, screen):
    node, page = Inviter(world, "--cpus", "0"), screen.page
    job = node.server.submit(GUESTS / "slow.wat", name=f"{MARKUP}.wat", range="0..100000", options=["--block", "1"])
    node.visit(screen)
    expect(page.get_by_text(f"chunks of “{MARKUP}")).to_be_visible()
    assert not page.evaluate("isSecureContext")
    screen.audit()
    assert (node.tabs(), page.workers, node.server.job(job)["sealed"]) == ([], [], 0)

    page.get_by_label("Name of this device").fill(MARKUP)
    page.get_by_role("slider").fill("1")
    screen.button("Start").click()
    expect(page.locator("#accepted")).not_to_have_text("0")
    screen.expect_state("working")
    screen.audit()
    assert len(page.workers) == 1
    top = json.loads(output(node.command("top", "--json")))
    assert f"{MARKUP} (computer)" in [member["name"] for member in top["jobs"][0]["members"]]

    peers = subprocess.check_output(
        [ESSAIM, "peers", "--json", "--within", "1ms", *world.where(node.server.home)], env=world.environment
    )
    assert [(json.loads(line)["name"], json.loads(line)["device"]) for line in peers.splitlines()] == [(MARKUP, "computer")]

    screen.button("Stop").click()
    screen.expect_state("not running")
    node.tab(MARKUP, lambda tab: tab["cores"] == 0)
    # Playwright learns of the end of a worker only during a call.
    until(lambda: page.title() and not page.workers)


def test_the_owners_page_invites_shows_browsers_and_revokes(world, context, screen):
    server = world.serve("--cpus", "1", "--name", "teacher")
    screen.open(server, "peers")
    screen.button("Invite volunteers").click()
    expect(screen.page.get_by_role("img", name="QR code of the link")).to_be_visible()
    link, guest = screen.card("Volunteers").get_by_role("link", name="http").inner_text(), context.new_page()
    guest.goto(link)
    guest.get_by_label("Name of this device").fill(MARKUP)
    guest.get_by_role("button", name="Start").click()
    expect(screen.page.get_by_role("table", name="Volunteers").get_by_role("rowheader")).to_contain_text(f"{MARKUP}computer")
    screen.audit()
    screen.button("Revoke the link").click()
    screen.button("Revoke it").click()
    expect(guest.get_by_role("alert")).to_contain_text("This invitation has ended")
    expect(screen.button("Invite volunteers")).to_be_visible()


@pytest.mark.parametrize(
    "words",
    [
        [ROOT / "tests/inside/alike/odd.wat", "--seed=7@1735689600", "--env", "NAME=value", *VALUES],
        [ROOT / "tests/inside/alike/files.wat", "--seed=7@1735689600", *VALUES],
        ["primes", "0..3000000", "--block", "200000"],
        ["mandelbrot", "0..96", "--block", "8", "--", "128", "96"],
        ["wordcount", "text", "--block", "100KB"],
        [GUESTS / "cat.wat", "--data", "data", ":::", "data/a.txt", "data/deep/b.txt", "data/none", "dev/null"],
        [GUESTS / "library.wat", "--invoke", "print", *VALUES],
        [GUESTS / "seek.wat", "--ok", "1", ":::", "xa", "b", "xc"],
        [GUESTS / "thrifty.wat", "--no-reduce", "--discard", "--memory", "16MiB", ":::", "m", "a", "f"],
        [GUESTS / "through.wat", "--per-file", "text", "x.bin"],
    ],
    ids=lambda words: Path(words[0]).stem,
)
def test_a_tab_gives_the_bytes_of_a_node(lent, words):
    assert in_tab(lent, lambda: output(lent.start(*words))) == lent.alone(*words) != b""


def test_a_tab_reads_and_writes_files(lent):
    words = [GUESTS / "copy.wat", "--per-file", "text", "x.bin", "--out-file", "{}.copy=/out", "--", "{}", "/out"]
    in_tab(lent, lambda: output(lent.start(*words)))
    for name in ["text", "x.bin"]:
        assert (lent.world.folder / f"{name}.copy").read_bytes() == (lent.world.folder / name).read_bytes()


@pytest.mark.skipif(not INTERPRETER.exists(), reason="there is no interpreter; python/build-interpreter builds it")
def test_a_tab_runs_a_python_map(lent):
    script = """if True:
        import essaim, hashlib, math, sys
        def work(n):
            return hashlib.sha256(str(math.factorial(n)).encode()).hexdigest(), math.sin(n), sys.platform
        with essaim.Swarm(python="plain", cpus=0, node_options=sys.argv[1:]) as swarm:
            results = list(swarm.map(work, range(200), chunksize=10))
        assert [it[0] for it in results] == [work(n)[0] for n in range(200)]
        print({it[2] for it in results})
    """
    environment = lent.world.environment | {"PYTHONPATH": str(ROOT / "python"), "ESSAIM": str(ESSAIM)}
    command = [sys.executable, "-c", script, *lent.world.where(lent.server.home)]
    assert in_tab(lent, lambda: subprocess.check_output(command, env=environment, text=True)) == "{'wasi'}\n"


def test_a_failure_counts_only_if_it_repeats_on_the_node(lent):
    # A browser has less stack than this program needs.
    assert output(lent.start(GUESTS / "unwind.wat", ":::", "a", "b")) == b"done\n" * 2
    job = lent.start(GUESTS / "picky.wat", "--no-reduce", "--halt", "never", "--timeout", "300ms", ":::", "a", "x", "z", "b")
    printed, messages = job.communicate()
    assert (job.returncode, printed) == (1, b"a\nb\n")
    assert b"exit status 3" in messages and b"limit of 300 ms" in messages
    # The time limit has ended the Web Worker, and a new one works.
    in_tab(lent, lambda: output(lent.start(GUESTS / "echo.wat", *VALUES)))


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        (["--fuel", "1000000"], "cannot count instructions"),
        (["--strict"], "NaN"),
        (["--memory", "2GiB"], "at most 1 GiB of memory"),
        (["--trust", "quorum"], "only a sample"),
    ],
)
def test_a_job_that_no_browser_can_run_faithfully_stays_away_and_explain_says_so(lent, options, reason):
    before, job = lent.tab("Ada"), lent.server.submit(GUESTS / "echo.wat", values=[["a"]], options=options)
    said = until(lambda: lent.command("explain", job).communicate()[0].decode(), lambda said: "volunteers" in said)
    assert "volunteers do not take part" in said and reason in said
    assert (lent.server.job(job)["sealed"], lent.tab("Ada")) == (0, before)
    lent.server.api("POST", f"/jobs/{job}/cancel")


def test_a_tab_behind_a_proxy_with_tls_returns_after_a_freeze_a_locked_screen_and_a_change_of_the_network(world, browser):
    proxy = Proxy(world.folder)
    with browser.new_context(ignore_https_errors=True) as context:
        node, screen = Inviter(world, "--cpus", "0", *proxy.options), Screen(context.new_page())
        node.lend(screen, "Ada", node.link)
        assert screen.page.evaluate("isSecureContext")
        node.server.submit(GUESTS / "slow.wat", range="0..100000", options=["--block", "1"])
        session = context.new_cdp_session(screen.page)
        session.send("Debugger.enable")

        def freeze():
            # The event alone stops no timers, and the page would connect again at the next answer to its regular request.
            with screen.page.expect_event("requestfailed", lambda request: "/about?" in request.url):
                screen.page.route("**/about?*", lambda route: route.abort())
            screen.page.evaluate("document.dispatchEvent(new Event('freeze'))")

        def resume():
            screen.page.evaluate("document.dispatchEvent(new Event('resume'))")
            screen.page.unroute("**/about?*")

        for interrupt, end in [
            (freeze, resume),
            # A locked screen stops the page without an event.
            (lambda: session.send("Debugger.pause"), lambda: session.send("Debugger.resume")),
            (proxy.change_network, None),
        ]:
            interrupt()
            if end:
                node.tab("Ada", lambda tab: not tab["cores"])
                end()
            else:
                screen.page.wait_for_event("websocket")
            screen.expect_state("working")
            run = screen.page.locator("#run")
            expect(run).not_to_have_text(run.inner_text())
        assert [(tab["cores"], tab["wrong"]) for tab in node.tabs()] == [(1, 0)]


def test_a_run_uses_the_link_of_a_running_node_and_credits_its_browsers(lent):
    messages = lent.start("--invite", GUESTS / "slow.wat", "0..8", "--block", "1").communicate()[1].decode()
    assert lent.link in messages and "by volunteers" in messages


def test_the_page_of_a_job_credits_a_browser_by_name(lent, screen):
    job = lent.server.submit(GUESTS / "slow.wat", range="0..8", options=["--block", "1", "--no-cache"])
    screen.open(lent.server, f"jobs/{job}")
    expect(screen.card("Worth")).to_contain_text("Other machines ran")
    expect(screen.page.get_by_text("Ada").first).to_be_visible()
    ada = next(peer for peer in lent.server.api("GET", f"/jobs/{job}/activity")["peers"] if peer["tab"])
    chunks = lent.server.api("GET", f"/jobs/{job}/chunks?peer={ada['peer']}")["chunks"]
    assert ada["name"].startswith("Ada") and {chunk["name"] for chunk in chunks} == {ada["name"]}


def test_a_run_says_why_it_gets_no_browsers(world):
    node = Inviter(world, "--cpus", "1")
    messages = node.start("--strict", GUESTS / "echo.wat", *VALUES).communicate()[1].decode()
    assert "volunteers do not work on this job" in messages and "hint: leave out --strict" in messages
    messages = node.command("run", "--cpus", "0", GUESTS / "echo.wat", *VALUES).communicate()[1].decode()
    assert "the volunteers of your running essaim do not work for this command" in messages and "--cpus 1" in messages


def test_a_job_that_waits_for_browsers_says_so(world):
    job = Inviter(world, "--cpus", "0").start(GUESTS / "echo.wat", *VALUES)
    lines = (line.decode().strip() for line in job.stderr)
    assert "essaim: nobody works on this, and this machine lends nothing (--cpus 0)" in lines
    assert next(lines) == "volunteers: none lends cores at the moment" and "press Start" in next(lines)


def test_a_new_link_keeps_the_proxy(world):
    proxy = Proxy(world.folder)
    node = Inviter(world, "--cpus", "0", *proxy.options)
    output(node.command("invite", "--revoke"))
    link = output(node.command("invite")).decode().strip()
    assert link != node.link and link.startswith(proxy.options[-1])
