"""A host's browser in the lab: `tab.py FILE`. It opens each link that appears in the file, and lends one core."""

import shutil
import sys
import time
from pathlib import Path

from playwright.sync_api import sync_playwright

with sync_playwright() as playwright:
    page, file = playwright.chromium.launch(executable_path=shutil.which("chromium")).new_page(), Path(sys.argv[1])
    while True:
        if (link := file.read_text().strip()) not in ["", page.url]:
            page.goto(link)
            page.get_by_role("slider").fill("1")
            page.get_by_role("button", name="Start").click()
        time.sleep(0.2)
