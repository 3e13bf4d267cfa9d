"""Firefox with one tab, driven by WebDriver BiDi. Playwright drives only a build of its own."""

import json
import re
import shutil
import subprocess
import tempfile
from contextlib import contextmanager
from pathlib import Path

from websockets.sync.client import connect

from nodes import PATIENCE, until

COMMAND = shutil.which("firefox") or shutil.which("firefox-esr")
# With a proxy that does not exist, Firefox reaches only this machine.
PROXY = {"type": 1, "http": "127.0.0.1", "http_port": 1, "ssl": "127.0.0.1", "ssl_port": 1, "failover_direct": False}


@contextmanager
def firefox():
    """Yields a function that opens an address, and one that evaluates JavaScript in its page."""
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as profile:
        settings = [f'user_pref("network.proxy.{name}", {json.dumps(value)});\n' for name, value in PROXY.items()]
        Path(profile, "user.js").write_text("".join(settings))
        with (log := Path(profile, "log")).open("wb") as file:
            words = [COMMAND, "--headless", "--profile", profile, "--remote-debugging-port", "0"]
            process = subprocess.Popen(words, stdout=file, stderr=file)
        try:
            url = until(lambda: re.search(r"(ws://\S+)\n", log.read_text()))[1]
            with connect(f"{url}/session", proxy=None) as socket:

                def call(method, **parameters):
                    socket.send(json.dumps({"id": 1, "method": method, "params": parameters}))
                    return json.loads(socket.recv(PATIENCE))["result"]

                def evaluate(script):
                    script = f"Promise.resolve({script}).then(JSON.stringify)"
                    answer = call("script.evaluate", expression=script, target={"context": tab}, awaitPromise=True)
                    return json.loads(answer["result"].get("value", "null"))

                call("session.new", capabilities={})
                tab = call("browsingContext.create", type="tab")["context"]
                yield lambda link: call("browsingContext.navigate", context=tab, url=link, wait="complete"), evaluate
        finally:
            process.terminate()
            process.wait()
