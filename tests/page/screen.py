"""A browser tab with the page, and the checks that apply to every view."""

import re

from axe_playwright_python.base import AXE_SCRIPT
from playwright.sync_api import expect

from nodes import until

# Returns the share of the map's painted pixels that have the colour of a CSS variable.
SHARE_OF_COLOUR = """(canvas, name) => {
    // A copy is read, because repeated reads would make the browser change how it draws the original.
    const copy = new OffscreenCanvas(canvas.width || 1, canvas.height || 1).getContext("2d");
    // A context converts any colour to six hexadecimal digits.
    copy.fillStyle = getComputedStyle(canvas).getPropertyValue(name);
    const wanted = parseInt(copy.fillStyle.slice(1), 16);
    if (canvas.width && canvas.height) copy.drawImage(canvas, 0, 0);
    const { data } = copy.getImageData(0, 0, copy.canvas.width, copy.canvas.height);
    let [painted, matching] = [0, 0];
    for (let at = 0; at < data.length; at += 4) {
        if (data[at + 3] < 255) continue;
        painted += 1;
        if (((data[at] << 16) | (data[at + 1] << 8) | data[at + 2]) === wanted) matching += 1;
    }
    return painted && matching / painted;
}"""
VIOLATIONS = """async () => (await axe.run({ resultTypes: ["violations"], preload: false })).violations
    .flatMap(({ id, nodes }) => nodes.map((node) => `${id}: ${node.html} ${node.failureSummary}`))"""
OVERFLOW = """() => [document.documentElement, ...document.querySelectorAll("dialog, .card, .tiles > div")]
    .filter((element) => element.scrollWidth > element.clientWidth).map((element) => element.outerHTML.slice(0, 200))"""


class Screen:
    """Tab that records its errors and requests. Chromium logs each violation of the security policy as an error."""

    def __init__(self, page):
        self.page, self.errors, self.requests, self.origins, self.tolerated = page, [], [], [], []
        self.map = page.get_by_role("application", name="Map of the chunks")
        self.dialog = page.get_by_role("dialog")
        page.on("console", lambda message: message.type == "error" and self.errors.append(message.text))
        page.on("pageerror", lambda error: self.errors.append(error.stack or error.message))
        page.on("request", lambda request: self.requests.append(request.url))

    def visit(self, server, fragment=""):
        self.origins.append(f"{server.url}/")
        self.page.goto(f"{server.url}/{fragment}")

    def open(self, server, route=None):
        """Opens the address that the server has printed, and then the view `route`."""
        self.visit(server, f"#token={server.token}")
        expect(self.page.get_by_role("navigation")).to_be_visible()
        if route:
            self.visit(server, f"#/{route}")

    def tolerate(self, pattern):
        """Accepts errors that match `pattern`. The browser logs an error for each refused request."""
        self.tolerated.append(pattern)

    def assert_clean(self):
        errors = [error for error in self.errors if not any(re.search(pattern, error) for pattern in self.tolerated)]
        assert not errors, errors
        foreign = [url for url in self.requests if not url.startswith(tuple(self.origins))]
        assert not foreign, foreign

    def link(self, name):
        return self.page.get_by_role("link", name=name, exact=True)

    def button(self, name):
        return self.page.get_by_role("button", name=name, exact=True)

    def card(self, title):
        return self.page.get_by_role("region", name=title, exact=True)

    def tile(self, label):
        return self.page.get_by_role("group", name=label, exact=True).locator("b")

    def expect_state(self, state):
        expect(self.page.get_by_role("status")).to_have_text(state)

    def expect_legend(self, *entries):
        expect(self.page.get_by_role("list", name="Legend").get_by_role("listitem")).to_have_text(list(entries))

    def share(self, colour):
        """Returns the share of the map's pixels that have the colour of the CSS variable `colour`."""
        return self.map.locator("canvas").evaluate(SHARE_OF_COLOUR, f"--{colour}")

    def audit(self):
        """Checks the current view with axe, wide in the light scheme and 390 pixels wide in the dark one, and for overflow."""
        expect(self.page.get_by_text("Loading…")).to_have_count(0)
        if not self.page.evaluate("'axe' in window"):
            self.page.evaluate(AXE_SCRIPT)
        for scheme, width in [("dark", 390), ("light", 1280)]:
            self.page.emulate_media(color_scheme=scheme)
            self.page.set_viewport_size({"width": width, "height": 900})
            until(lambda: self.page.evaluate(OVERFLOW), lambda overflowing: not overflowing)
            violations = self.page.evaluate(VIOLATIONS)
            assert not violations, f"{scheme}, {width} pixels:\n" + "\n".join(violations)
