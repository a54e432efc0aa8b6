"""Make calls of E2B's API, and print them with their answers: e2b_calls.py HOST:PORT KEY:SECRET <CALLS

CALLS is a JSON list such as testdata/e2b-calls.json, or what this program has printed. The script
record and the tests both use it, so that the answers of two versions have the same form.
"""

import http.client
import json
import struct
import sys
from typing import Any, Iterator

# Only the types of these members are kept, because their values may differ between runs or versions.
VARYING = {"sandboxID", "envdAccessToken", "envdVersion", "domain", "startedAt", "endAt", "pid", "modifiedTime",
           "size", "message"}
STREAM = "application/connect+json"
# In a stream, a byte of flags and a length come before each message.
PREFIX = struct.Struct(">BI")


def parse(text: bytes) -> Any:
    return json.loads(text, object_hook=lambda o: {k: type(v).__name__ if k in VARYING else v for k, v in o.items()})


def events(response: http.client.HTTPResponse) -> Iterator[Any]:
    while prefix := response.read(PREFIX.size):
        message = parse(response.read(PREFIX.unpack(prefix)[1]))
        if "keepalive" not in message.get("event", {}):
            yield message


def send(address: str, key: str, sandbox: dict[str, str], call: dict[str, Any]) -> http.client.HTTPResponse:
    method, path = call["call"].format_map(sandbox).split()
    headers = {"Content-Type": call.get("type", "application/json")}
    if "/sandboxes" in path:
        headers["X-Api-Key"] = "e2b_" + key.encode().hex()
    else:
        headers.update({"E2b-Sandbox-Id": sandbox["sandboxID"], "X-Access-Token": sandbox["envdAccessToken"]})
    body = call.get("body", "")
    data = (body if isinstance(body, str) else json.dumps(body)).encode()
    if call.get("type") == STREAM:
        data = PREFIX.pack(0, len(data)) + data
    connection = http.client.HTTPConnection(address, timeout=60)
    connection.request(method, path, data, headers)
    return connection.getresponse()


def main(address: str, key: str) -> None:
    calls = json.load(sys.stdin)
    sandbox: dict[str, str] = {}
    streams: list[tuple[list[Any], Iterator[Any]]] = []
    for call in calls:
        # Later calls feed and end the commands, so their streams stay open until the sandbox is deleted.
        while streams and call["call"].startswith("DELETE"):
            answer, rest = streams.pop()
            answer.extend(rest)
        response = send(address, key, sandbox, call)
        call["status"], kind = response.status, response.headers.get_content_type()
        print(call["call"], response.status, file=sys.stderr)
        if kind == STREAM:
            rest = events(response)
            call["answer"] = [next(rest)]
            streams.append((call["answer"], rest))
            continue
        text = response.read()
        call["answer"] = parse(text) if kind == "application/json" else text.decode()
        if response.status == http.client.CREATED:
            sandbox = json.loads(text)
    print("[\n" + ",\n".join(map(json.dumps, calls)) + "\n]")


main(*sys.argv[1:])
