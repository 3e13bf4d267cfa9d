"""Fixtures for the tests of the page and of the HTTP API: real nodes, and a real browser.

    pip install -r tests/page/requirements.txt
    tests/run --no-run && pytest tests/page

The tests of the page use the `chromium` on the PATH, and are skipped if there is none.
"""

import shutil

import pytest
from playwright.sync_api import expect, sync_playwright

from nodes import ESSAIM, PATIENCE, World
from screen import Screen
from tabs import LAN

expect.set_options(timeout=PATIENCE * 1000)


def pytest_sessionstart():
    if not ESSAIM.is_file():
        raise pytest.UsageError(f"{ESSAIM} does not exist\nhint: run `tests/run --no-run`, or name the command in ESSAIM")


@pytest.fixture
def world():
    """Empty swarm, for a test that starts its own nodes."""
    with World() as world:
        yield world


@pytest.fixture(scope="module")
def server():
    """`essaim serve` with one core and no peers, which all tests of a module share."""
    with World() as world:
        yield world.serve("--cpus", "1")


@pytest.fixture(scope="module")
def browser():
    # Playwright runs an event loop while it is open. With the scope of a session, it would disturb other modules.
    chromium = shutil.which("chromium") or shutil.which("chromium-browser")
    if not chromium:
        pytest.skip("there is no `chromium` on the PATH")
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=chromium, args=[f"--host-resolver-rules=MAP {LAN} 127.0.0.1"])


@pytest.fixture
def context(browser):
    """Browser profile without cookies or storage."""
    context = browser.new_context(viewport={"width": 1280, "height": 900}, locale="en-US")
    context.set_default_timeout(PATIENCE * 1000)
    yield context
    context.close()


@pytest.fixture
def screen(context):
    """Tab for the page. The test fails if the tab logs an error, violates the security policy or contacts another host."""
    screen = Screen(context.new_page())
    yield screen
    screen.assert_clean()
