"""A node that has invited browsers, a proxy in front of it, and a client that imitates a tab."""

import json
import re
import select
import socket
import ssl
import struct
import subprocess
import threading
import time
import uuid
from contextlib import suppress
from pathlib import Path

from playwright.sync_api import expect
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect

from nodes import ESSAIM, PATIENCE, until, wait_for_event

# Name that the browser resolves to this machine. A page there is no secure context, as on a local network.
LAN = "lan.test"
PROTOCOL = re.search(r"PROTOCOL: u16 = (\d+)", (Path(__file__).parents[2] / "jobs/src/version.rs").read_text())[1]


class Inviter:
    """`essaim serve --invite`, and the commands of its user."""

    def __init__(self, world, *options):
        self.world, self.server = world, world.serve("--invite", "--name", "teacher", *options)
        self.link = wait_for_event(self.server.process, self.server.home, "invited")["url"]
        self.cpus = options[options.index("--cpus") + 1]

    def command(self, verb, *words, home=None):
        command = [ESSAIM, verb, *self.world.where(home or self.server.home), *map(str, words)]
        streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        self.world.processes.append(subprocess.Popen(command, env=self.world.environment, cwd=self.world.folder, **streams))
        return self.world.processes[-1]

    def start(self, *words):
        """Starts a job on the inviting node."""
        return self.command("run", "--cpus", self.cpus, "--no-cache", *words)

    def alone(self, *words):
        """Returns the output of a job on a node without browsers."""
        return output(self.command("run", "--cpus", "1", "--no-cache", *words, home=self.world.folder / "alone"))

    def tabs(self):
        return self.server.api("GET", "/invitation")["tabs"]

    def tab(self, name, accept=bool):
        """Returns the node's report about a tab, as soon as `accept` is true for it."""
        return until(lambda: next((tab for tab in self.tabs() if tab["name"] == name), None), lambda tab: tab and accept(tab))

    def visit(self, screen, link=None):
        link = link or self.link.replace("127.0.0.1", LAN)
        screen.origins.append(link)
        screen.page.goto(link)
        expect(screen.page.get_by_role("heading", level=1)).to_contain_text(" asks for your computing power")

    def lend(self, screen, name, link=None, is_named=False):
        """Opens the link in a real browser, and lends one core."""
        self.visit(screen, link)
        screen.page.get_by_label("Name of this device").fill(name)
        screen.page.get_by_role("slider").fill("1")
        screen.page.get_by_role("checkbox").set_checked(is_named)
        screen.button("Start").click()
        self.tab(name, lambda tab: tab["cores"])


def output(process):
    """Returns the standard output of a command that succeeds."""
    printed, messages = process.communicate(timeout=4 * PATIENCE)
    assert process.returncode == 0, messages.decode()
    return printed


class Proxy:
    """Proxy with TLS. `options` make a node wait behind it."""

    def __init__(self, folder):
        pem = folder / "proxy.pem"
        make = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={LAN}", "-keyout", pem, "-out", pem]
        subprocess.run(make, check=True, capture_output=True)
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(pem)
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port = free.getsockname()[1]
        self.front, self.network = socket.create_server(("127.0.0.1", 0)), 0
        self.options = ["--invite-at", str(self.port), "--invite-url", f"https://{LAN}:{self.front.getsockname()[1]}"]
        threading.Thread(target=self.serve, daemon=True).start()

    def change_network(self):
        """Makes all present connections lose their bytes, without closing them."""
        self.network += 1

    def serve(self):
        while True:
            threading.Thread(target=self.relay, args=[self.front.accept()[0], self.network], daemon=True).start()

    def relay(self, plain, network):
        with suppress(OSError), self.tls.wrap_socket(plain, server_side=True) as client:
            with socket.create_connection(("127.0.0.1", self.port)) as server:
                while True:
                    source = client if client.pending() else select.select([client, server], [], [])[0][0]
                    if not (data := source.recv(65536)):
                        return
                    if network == self.network:
                        (server if source is client else client).sendall(data)


class Impostor:
    """Client that takes chunks as a tab does. It runs nothing, so it suits programs that print their input."""

    def __init__(self, link, name, cores=1, key=None, headers=None):
        query = f"key={key or uuid.uuid4()}&name={name}&device=phone&cores={cores}&is_named=false&protocol={PROTOCOL}"
        url = f"ws{link[4:]}socket?{query}"
        self.socket = connect(url, proxy=None, ping_interval=None, additional_headers=headers, legacy=True)

    def send(self, payload=b"", **head):
        head = json.dumps(head).encode()
        self.socket.send(struct.pack("<I", len(head)) + head + payload)

    def orders(self):
        """Yields each order with its payload, until the connection ends. Accepts all jobs, and gives signs of life."""
        try:
            while True:
                message = self.socket.recv(PATIENCE)
                end = 4 + struct.unpack("<I", message[:4])[0]
                order = json.loads(message[4:end])
                if order["type"] == "job":
                    self.send(type="ready", job=order["job"])
                elif order["type"] == "alive":
                    self.send(type="alive")
                yield order, message[end:]
        except ConnectionClosed:
            return

    def chunks(self):
        """Yields the numbers and the input of each chunk, until its job or the connection ends."""
        for order, payload in self.orders():
            if order["type"] == "run":
                yield {"job": order["job"], "chunk": order["chunk"]}, payload[order["head"] :]
            elif order["type"] == "forget":
                return

    def answer(self, result):
        """Answers all chunks of one job with `result(input)`. Returns their number."""
        count = 0
        try:
            for count, (numbers, data) in enumerate(self.chunks(), 1):
                self.send(output := result(data), type="done", len=len(output), **numbers)
        except ConnectionClosed:
            pass
        return count

    def follow(self, seconds):
        """Answers the chunks of a job of `slow.wat`, as a core does that needs `seconds` for each. Returns its thread."""
        thread = threading.Thread(target=self.answer, args=[lambda data: time.sleep(seconds) or data + b"\n"], daemon=True)
        thread.start()
        return thread

    def farewell(self):
        """Waits for the end of the connection, and returns the node's reason."""
        for _ in self.orders():
            pass
        return self.socket.close_reason
