"""A control node that gives prepared responses, for the faults that a real cluster does not show on demand."""

import collections
import contextlib
import hashlib
import http.server
import json
import os
import subprocess
import sys
import tempfile
import textwrap
import threading
import unittest
import urllib.parse
from pathlib import Path
from unittest import mock

import ecs

PACKAGES = str(Path(ecs.__file__).parent.parent)
Seen = collections.namedtuple("Seen", "method path query headers body")


def shared_cases(file):
    """Return the cases that the tests of ecsctl read too. test/cases/README.md describes them."""
    return json.loads((Path(__file__).resolve().parents[3] / "test" / "cases" / file).read_bytes())


def answer(body, status=200, length=None, **headers):
    """A response. With a `length` beyond that of the body, it is interrupted."""
    data = body if isinstance(body, bytes) else json.dumps(body).encode()
    return status, {"Content-Length": str(length or len(data)), **headers}, data


def problem(status, code, retry_after="0", **members):
    return answer({"title": "The title", "code": code, **members}, status, **{"Retry-After": retry_after})


def stream(data, inline=None):
    """The description of a stream, of which the record has the first `inline` bytes."""
    return {
        "data": data[:inline].decode(), "bytes": len(data), "kept": len(data),
        "sha256": hashlib.sha256(data).hexdigest(),
    }


def finished(**members):
    return answer({"id": "t1", "state": "finished", "outcome": "exited", "exit_code": 0, **members})


ACCEPTED = answer({"id": "t1", "state": "pending", "attempts": []}, 202)
CUT = None  # the connection is closed without a response
STORED = answer({"id": "0b1", "counts": {"items": 4}})


def page(next, *indexes, **members):
    results = [
        {"index": i, "original_index": i, "task": f"t{i}", "outcome": "exited", "exit_code": 0,
         "stdout": stream(b"%d" % i), **members}
        for i in indexes
    ]
    return answer({"results": results, "next": next, "counts": {"items": 4}})


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self):
        with contextlib.suppress(ConnectionError):  # the client need not read all of a response
            super().handle()

    def handle_expect_100(self):
        self.prepare()
        if self.server.answers[0] and self.server.answers[0][0] >= 400:  # refuses before it reads, as a node does
            self.serve(read=False)
            return False
        return super().handle_expect_100()

    def prepare(self):
        """A response may be a function, which takes its time and then returns one."""
        if self.server.answers and callable(self.server.answers[0]):
            self.server.answers.insert(0, self.server.answers.pop(0)())

    def serve(self, read=True):
        url = urllib.parse.urlsplit(self.path)
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))) if read else None
        query = dict(urllib.parse.parse_qsl(url.query))
        self.server.seen.append(Seen(self.command, url.path, query, self.headers, body))
        self.prepare()
        prepared = self.server.answers.pop(0) if self.server.answers else problem(500, "unexpected")
        if prepared is CUT:
            self.close_connection = True
            return
        status, headers, data = prepared
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(data)
        self.close_connection = not read or len(data) < int(headers["Content-Length"])

    do_GET = do_POST = do_PUT = do_DELETE = serve

    def log_message(self, *args):
        pass


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 1024


class Case(unittest.TestCase):
    """Has a directory `dir`, and a clock on which pauses take no time. `pauses` lists them."""

    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.dir = Path(directory.name)
        self.pauses = []
        for patch in (
            mock.patch.dict(os.environ, {"XDG_CONFIG_HOME": directory.name}, clear=True),
            mock.patch("time.sleep", self.pauses.append),
            mock.patch("time.monotonic", lambda: sum(self.pauses)),
        ):
            patch.start()
            self.addCleanup(patch.stop)

    def node(self, *answers, tls=None):
        server = Server(("127.0.0.1", 0), Handler)
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        server.answers, server.seen = list(answers), []
        server.url = f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.005,), daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        return server

    def python(self, node, program):
        """Run a program that finds the node in its environment, and return how it has ended."""
        env = {"ECS_ENDPOINT": node.url, "ECS_KEY": "key", "ECS_SECRET": "secret", "PYTHONPATH": PACKAGES}
        command = [sys.executable, "-Bc", textwrap.dedent(program)]
        return subprocess.run(command, env=env, capture_output=True, text=True)

    def client(self, *nodes, **options):
        client = ecs.Client([node.url for node in nodes], key="key", secret="secret", **options)
        self.addCleanup(client.close)
        return client
