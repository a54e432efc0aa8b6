"""Answers GET /N with N bytes. It continues in the background once it listens at the port in its argument."""

import os
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

BLOCK = os.urandom(1 << 20)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    wbufsize = -1  # a small answer is sent in one piece

    def do_GET(self) -> None:
        size = int(self.path[1:])
        self.send_response_only(200)
        self.send_header("Content-Length", str(size))
        self.end_headers()
        for left in range(size, 0, -len(BLOCK)):
            self.wfile.write(BLOCK[:left])


server = ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler)
if os.fork() == 0:
    os.setsid()
    for stream in (1, 2):
        os.dup2(os.open(os.devnull, os.O_WRONLY), stream)
    server.serve_forever()
