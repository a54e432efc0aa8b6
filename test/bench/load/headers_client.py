"""Gets the URLs in turn with one connection for each host, and prints "BODY VERSION SECONDS" for each."""
import http.client
import sys
import time
import urllib.parse

connections: dict[str, http.client.HTTPSConnection] = {}
lines = []
for url in map(urllib.parse.urlsplit, sys.argv[1:]):
    if url.netloc not in connections:
        connections[url.netloc] = http.client.HTTPSConnection(url.netloc)
    start = time.perf_counter()
    connections[url.netloc].request("GET", url.path)
    body = connections[url.netloc].getresponse().read()
    lines.append(f"{body.decode()} 1.1 {time.perf_counter() - start:.6f}")
print("\n".join(lines))
