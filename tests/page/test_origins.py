"""Attacks by a web site of another origin, in a browser that has the node's cookie.

Browsers send a cookie to all ports of its host, so another port of 127.0.0.1 is the hardest case.
"""

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from playwright.sync_api import expect

from screen import Screen

POST_FORM = """(action) => {
    document.body.appendChild(Object.assign(document.createElement("form"), { action, method: "post" })).submit();
}"""
FETCH = "([url, options]) => fetch(url, { credentials: 'include', ...options }).then((answer) => answer.text(), () => null)"
LISTEN = """(url) => new Promise((resolve) => {
    const events = new EventSource(url, { withCredentials: true });
    events.onopen = events.onerror = ({ type }) => (events.close(), resolve(type));
})"""
FRAME = """(src) => new Promise((resolve) => {
    document.body.append(Object.assign(document.createElement("iframe"), { src, onload: () => resolve() }));
})"""
LINK = "(href) => document.body.append(Object.assign(document.createElement('a'), { href, textContent: 'essaim' }))"


class Blank(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write(b"<!doctype html><title>Another site</title><body>")

    def log_message(self, *_):
        pass


@pytest.fixture(scope="module")
def port():
    with ThreadingHTTPServer(("127.0.0.1", 0), Blank) as site:
        threading.Thread(target=site.serve_forever, args=[0.05], daemon=True).start()
        yield site.server_port
        site.shutdown()


@pytest.fixture(params=["127.0.0.1", "localhost"])
def stranger(request, context, port):
    """Tab with a site of another origin."""
    page = context.new_page()
    page.goto(f"http://{request.param}:{port}/")
    return page


def test_another_origin_can_neither_read_nor_change_nor_frame(server, context, stranger):
    api = f"{server.url}/api/v1"
    owner = Screen(context.new_page())
    owner.open(server)
    # The same scripts succeed in the page's own tab, with the cookie alone.
    assert '"peer"' in owner.page.evaluate(FETCH, [f"{api}/node", {}])
    assert owner.page.evaluate(LISTEN, f"{api}/events") == "open"
    owner.page.close()

    assert stranger.evaluate(FETCH, [f"{api}/node", {}]) is None
    assert stranger.evaluate(FETCH, [f"{api}/node", {"headers": {"Authorization": f"Bearer {server.token}"}}]) is None
    assert stranger.evaluate(LISTEN, f"{api}/events") == "error"
    stranger.evaluate(FETCH, [f"{api}/node/pause", {"method": "POST", "mode": "no-cors"}])

    stranger.evaluate(FRAME, f"{server.url}/#token={server.token}")
    assert stranger.frames[1].locator("#app").count() == 0

    with stranger.expect_response(f"{api}/node/pause") as answer:
        stranger.evaluate(POST_FORM, f"{api}/node/pause")
    assert answer.value.status == 403
    assert not server.api("GET", "/node")["paused"]


def test_a_link_with_the_token_works_from_another_origin(server, stranger):
    stranger.evaluate(LINK, f"{server.url}/#token={server.token}")
    stranger.get_by_role("link").click()
    expect(stranger.get_by_role("heading", name="No jobs yet")).to_be_visible()
