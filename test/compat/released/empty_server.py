"""Refuse every webhook, and be a registry without images: empty_server.py ADDRESS PORT

The script record uses it.
"""

import http.server
import sys

NO_IMAGE = b'{"errors": [{"code": "MANIFEST_UNKNOWN"}]}'


class Handler(http.server.BaseHTTPRequestHandler):
    def do_HEAD(self) -> None:
        self.send_response(200 if self.path == "/v2/" else 404)
        self.send_header("Docker-Distribution-Api-Version", "registry/2.0")
        self.end_headers()

    def do_GET(self) -> None:
        self.do_HEAD()
        self.wfile.write(NO_IMAGE)


http.server.ThreadingHTTPServer((sys.argv[1], int(sys.argv[2])), Handler).serve_forever()
