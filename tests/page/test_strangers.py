"""Holders of a link that misbehave. The job's output stays right, and the node gives them nothing else."""

import json
import re
import subprocess
import threading
import urllib.error
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest
from playwright.sync_api import expect
from websockets.exceptions import ConnectionClosed, InvalidHandshake

from nodes import CLIENT, ESSAIM, GUESTS, PATIENCE, until, wait_for_event
from tabs import Impostor, Inviter, output

PART = 64 << 10


def job(chunks, program="brief.wat"):
    """Returns the words of a job whose program prints each input and a newline, and its output."""
    values = [f"v{number}" for number in range(chunks)]
    return [GUESTS / program, ":::", *values], "".join(f"{value}\n" for value in values).encode()


def honest(data):
    return data + b"\n"


def status(url, method="GET", **headers):
    try:
        with CLIENT.open(urllib.request.Request(url, method=method, headers=headers), timeout=PATIENCE) as response:
            return response.status
    except urllib.error.HTTPError as error:
        return error.code
    except (urllib.error.URLError, ConnectionError):
        return None


@pytest.fixture
def pool(world):
    """Threads for impostors. They end with their node."""
    with ThreadPoolExecutor(16) as pool:
        yield pool
        for process in world.processes:
            process.kill()


def test_most_results_of_an_honest_tab_are_believed_unchecked(world, pool):
    node, (words, right) = Inviter(world, "--cpus", "0"), job(3000)
    pool.submit(Impostor(node.link, "Ada", cores=4).answer, honest)
    run = node.start(*words)
    printed, messages = run.communicate(timeout=PATIENCE)
    assert printed == right and b"whoever has its link can read" in messages
    tab = node.tab("Ada", lambda tab: tab["accepted"] > 2500)
    assert 32 <= tab["right"] < 400 and tab["wrong"] == 0


@pytest.mark.parametrize("first_lie", [0, 40, 400])
def test_a_liar_is_caught_and_none_of_its_lies_is_printed(world, pool, first_lie):
    node, (words, right), count = Inviter(world, "--cpus", "0"), job(1500), iter(range(10**9))
    liar = Impostor(node.link, "Mallory", key="m")
    lying = pool.submit(liar.answer, lambda data: honest(data) if next(count) < first_lie else b"lie\n")
    run = node.start(*words)
    assert lying.result(PATIENCE) > first_lie
    assert liar.farewell() == Impostor(node.link, "Mallory", key="m").farewell() == "banned"
    pool.submit(Impostor(node.link, "Ada").answer, honest)
    assert output(run) == right
    assert node.tab("Mallory")["banned"] and '"browser-banned"' in node.server.home.with_suffix(".log").read_text()


def test_tabs_that_close_freeze_or_fail_cost_no_chunk(world, pool):
    node, (words, right), taken = Inviter(world, "--cpus", "1"), job(600), {}

    def misbehave(name, how):
        tab = Impostor(node.link, name, cores=2)
        for numbers, _ in tab.chunks():
            taken[name] = True
            if how(tab, numbers):
                return tab

    ways = {
        "closes": lambda tab, _: tab.socket.close() or True,
        "freezes": lambda *_: True,
        "idles": lambda *_: False,
        "halts": lambda tab, numbers: tab.send(b"x" * PART, type="part", **numbers),
        "cuts": lambda tab, numbers: tab.send(b"", type="done", len=3, **numbers),
        "fails": lambda tab, numbers: tab.send(type="failed", reason="no", **numbers),
    }
    # The futures keep the frozen connection open.
    futures = [pool.submit(misbehave, *way) for way in ways.items()]
    until(node.tabs, lambda tabs: len(tabs) == len(futures))
    assert output(node.start(*words)) == right
    assert taken.keys() == ways.keys() and not any(tab["accepted"] or tab["wrong"] for tab in node.tabs())
    node.tab("freezes", lambda tab: not tab["cores"])


def test_floods_end_their_connections_and_take_bounded_memory(world, pool):
    node, (words, right) = Inviter(world, "--cpus", "1"), job(1500)
    assert output(node.start(*job(3)[0])) == job(3)[1]

    def memory(kind):
        return int(re.search(rf"{kind}:\s*(\d+)", Path(f"/proc/{node.server.process.pid}/status").read_text())[1]) >> 10

    def flood(send):
        tab = Impostor(node.link, "Mallory")
        with suppress(ConnectionClosed):
            for _ in range(1_000_000):
                send(tab)
            return "goes on"

    floods = [
        lambda tab: tab.send(type="alive"),
        lambda tab: tab.socket.send("text"),
        lambda tab: tab.socket.send(b"\xff" * 9),
        lambda tab: tab.socket.send(bytes(8 << 20)),
        lambda tab: tab.send(b"x", type="done", job=1, chunk=7, len=1),
    ]
    before = memory("VmRSS")
    assert not any(pool.map(flood, floods))

    sent = threading.Semaphore(0)

    def hoard():
        """Sends 15 MiB for each chunk, and never the end."""
        tab = Impostor(node.link, "Mallory", cores=64)
        with suppress(ConnectionClosed):
            for numbers, _ in tab.chunks():
                for _ in range(240):
                    tab.send(bytes(PART), type="part", **numbers)
                sent.release()

    hoarders = [pool.submit(hoard) for _ in range(8)]
    until(node.tabs, lambda tabs: sum(tab["cores"] == 64 for tab in tabs) == len(hoarders))
    run = node.start(*words)
    assert all(sent.acquire(timeout=PATIENCE) for _ in range(24))
    assert output(run) == right
    # The results of one address may take 64 MiB.
    assert memory("VmHWM") - before < 110


def test_an_address_has_a_limited_number_of_tabs_and_only_a_proxy_can_name_another(world):
    direct = Inviter(world, "--cpus", "0")
    tabs = [Impostor(direct.link, "Ada") for _ in range(64)]
    until(direct.tabs, lambda known: len(known) == len(tabs))
    assert Impostor(direct.link, "Bob", headers={"X-Forwarded-For": "10.0.0.7"}).farewell() == "full"
    assert output(direct.command("invite", "--revoke")) == b""
    port = re.search(r":(\d+)/", direct.link)[1]
    link = output(direct.command("invite", "--at", port, "--url", f"http://127.0.0.1:{port}")).decode().strip()
    tabs.append(Impostor(link, "Bob", headers={"X-Forwarded-For": "10.0.0.1, 10.0.0.7"}))
    assert direct.tab("Bob")["address"] == "10.0.0.7"


def test_the_link_opens_nothing_of_the_owner(world):
    node = Inviter(world, "--cpus", "0")
    owners = node.server.submit(GUESTS / "echo.wat", values=[["a"]], options=["--strict"])
    origin, secret = node.link[:-1].rsplit("/", 1)
    with CLIENT.open(f"{node.server.url}/api/openapi.json") as response:
        routes = [(method.upper(), path) for path, methods in json.load(response)["paths"].items() for method in methods]
    assert len(routes) > 25
    bearer = {"Authorization": f"Bearer {secret}"}
    for method, path in [*routes, ("GET", "/api/openapi.json"), ("GET", "/app.js")]:
        path = path.format(job=owners, chunk=0, hash="0" * 64, person=0, number=0)
        for base in [origin, f"{origin}/{secret}", f"{origin}/{secret}/.."]:
            assert status(base + path, method, **bearer) == 404, (method, base, path)
        assert status(node.server.url + path, method, **bearer) == (401 if "/v1/" in path else 200), (method, path)
    assert status(node.link) == status(f"{node.link}about") == 200
    assert status(f"{origin}/") == status(f"{origin}/{secret[:-1]}/") == 404
    # The program of a job that stays away from tabs.
    program = node.server.api("POST", "/files", (GUESTS / "echo.wat").read_bytes())["hash"]
    assert status(f"{node.link}files/{program}") == 404


def test_a_revoked_link_stops_at_once_and_one_that_is_due_by_itself(world):
    node, (words, right) = Inviter(world, "--cpus", "0"), job(50)
    tab, run = Impostor(node.link, "Ada"), node.start(*words)
    program = next(order["program"] for order, _ in tab.orders() if order["type"] == "job")
    next(tab.chunks())
    assert status(f"{node.link}files/{program}") == 200
    assert output(node.command("invite")).decode() == f"{node.link}\n"
    output(node.command("invite", "--revoke"))
    # Nothing is awaited here.
    assert node.tab("Ada")["cores"] == 0 and status(f"{node.link}files/{program}") in [None, 404]
    with pytest.raises((OSError, InvalidHandshake)):
        Impostor(node.link, "Ada")
    assert tab.farewell() == "ended"

    link = output(node.command("invite", "--for", "3s")).decode().strip()
    assert link != node.link and Impostor(link, "Bob").farewell() == "ended"
    until(lambda: status(link), lambda answer: answer is None)
    Impostor(output(node.command("invite")).decode().strip(), "Cleo").answer(honest)
    assert output(run) == right


@pytest.mark.parametrize("is_private", [True, False])
def test_tabs_get_the_job_of_another_member_only_if_it_allows_that_in_a_private_swarm(world, pool, is_private):
    if is_private:
        world.swarm = str(world.folder / "key")
        Path(world.swarm).touch(0o600)
        Path(world.swarm).write_bytes(subprocess.check_output([ESSAIM, "swarm", "new", "class"], env=world.environment))
    member = world.start("join", ["--cpus", "1", "--nice", "0", "--on-battery", "--http", "0", "--invite"])
    tab = Impostor(wait_for_event(member.process, member.home, "invited")["url"], "Ada")
    address = wait_for_event(member.process, member.home, "joined")["addresses"][0]
    answered, (words, right) = pool.submit(tab.answer, honest), job(300)
    # Another user, with other keys.
    environment = world.environment | {"XDG_DATA_HOME": str(world.folder / "other")}
    run = [ESSAIM, "run", *world.where(world.folder / "author"), "--peer", address, "--cpus", "0", "--no-cache"]
    assert subprocess.check_output([*run, *words], env=environment) == right
    assert not answered.done() and member.api("GET", "/invitation")["tabs"][0]["accepted"] == 0
    assert subprocess.check_output([*run, "--allow-browsers", *words], env=environment) == right
    tab.socket.close()
    assert (answered.result(PATIENCE) > 0) == is_private


def test_the_page_states_the_bound_that_covers_the_tabs(world, pool, screen):
    node, values = Inviter(world, "--cpus", "1"), [f"v{number}" for number in range(400)]
    pool.submit(Impostor(node.link, "Ada", cores=4).answer, honest)
    node.tab("Ada", lambda tab: tab["cores"])
    job = node.server.submit(GUESTS / "moody.wat", values=[values], options=["--wrong-below", "30%"])
    assert node.server.ended(job)["state"] == "done"
    bound = node.server.api("GET", f"/jobs/{job}/activity")["bound"]
    assert bound["wrong_below"] <= 0.3 and 0 < bound["own_runs"] <= bound["results"] <= 400
    screen.open(node.server, f"jobs/{job}")
    expect(screen.card("Trust")).to_contain_text(bound["sentence"][1:])
    # The finding comes first, and no share of wrong results reads as an alarm.
    said = screen.card("Trust").locator("p").inner_text()
    assert said.lower().startswith(bound["sentence"]) and "wrong" not in said and str(bound["results"]) in said.split(".")[0]
