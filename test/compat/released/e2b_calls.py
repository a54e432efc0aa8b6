"""Make calls of E2B's API, and print them with their answers: e2b_calls.py URL KEY:SECRET <CALLS

CALLS is a JSON list such as testdata/e2b-calls.json, or what this program has printed. The script
record and the tests both use it, so that the answers of two versions have the same form.

A call can use a member of an earlier answer, such as {sandboxID}. One with "files" sends them as a
compressed tar, and one with "while" is repeated for as long as the answer has that status.
"""

import http.client
import io
import json
import re
import struct
import sys
import tarfile
import time
from typing import Any, Iterator

# Only the types of these members are kept, because their values may differ between runs or versions.
VARYING = {"sandboxID", "envdAccessToken", "envdVersion", "domain", "startedAt", "endAt", "pid", "modifiedTime",
           "size", "message", "trafficAccessToken", "buildID", "createdAt", "updatedAt", "url", "present", "logs",
           "logEntries", "watcherId", "timestamp", "timestampUnix", "memUsed", "diskUsed", "diskTotal",
           "secretID"}
STREAM = "application/connect+json"
# In a stream, a byte of flags and a length come before each message.
PREFIX = struct.Struct(">BI")


def parse(text: bytes) -> Any:
    return json.loads(text, object_hook=lambda o: {k: lasting(k, v) for k, v in o.items()})


def lasting(name: str, value: Any) -> Any:
    if name == "cpuUsedPct":  # JSON does not tell a whole float from an int
        return type(value + 0.0).__name__
    return type(value).__name__ if name in VARYING else value


def pack(files: dict[str, str]) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz") as archive:
        for name, text in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(text)
            archive.addfile(entry, io.BytesIO(text.encode()))
    return packed.getvalue()


def events(response: http.client.HTTPResponse) -> Iterator[Any]:
    while prefix := response.read(PREFIX.size):
        message = parse(response.read(PREFIX.unpack(prefix)[1]))
        if "keepalive" not in message.get("event", {}):
            yield message


def send(url: str, key: str, known: dict[str, str], call: dict[str, Any]) -> http.client.HTTPResponse:
    call = json.loads(re.sub(r"\{(\w+)\}", lambda name: known[name[1]], json.dumps({**call, "answer": None})))
    method, path = call["call"].replace(url, "").split()
    headers = {"Content-Type": call.get("type", "application/json")}
    if re.search("/(sandboxes|secrets|snapshots|templates)", path):
        headers["X-Api-Key"] = "e2b_" + key.encode().hex()
    else:
        headers.update({"E2b-Sandbox-Id": known["sandboxID"], "X-Access-Token": known["envdAccessToken"]})
    body = call.get("body", "")
    data = (body if isinstance(body, str) else json.dumps(body)).encode()
    if "files" in call:
        data = pack(call["files"])
    if call.get("type") == STREAM:
        data = PREFIX.pack(0, len(data)) + data
    scheme, address = url.split("://")
    connection = (http.client.HTTPSConnection if scheme == "https" else http.client.HTTPConnection)(address, timeout=60)
    connection.request(method, path, data, headers)
    return connection.getresponse()


def main(url: str, key: str) -> None:
    calls = json.load(sys.stdin)
    known: dict[str, str] = {}
    streams: list[tuple[list[Any], Iterator[Any]]] = []
    for call in calls:
        # Later calls feed and end the commands, so their streams stay open until the sandbox is deleted.
        while streams and call["call"].startswith("DELETE"):
            answer, rest = streams.pop()
            answer.extend(rest)
        while "while" in call and json.load(send(url, key, known, call))["status"] == call["while"]:
            time.sleep(0.1)
        response = send(url, key, known, call)
        call["status"], kind = response.status, response.headers.get_content_type()
        print(call["call"], response.status, file=sys.stderr)
        if kind == STREAM:
            rest = events(response)
            call["answer"] = [next(rest)]
            streams.append((call["answer"], rest))
            continue
        text = response.read()
        call["answer"] = parse(text) if kind == "application/json" else text.decode()
        if call["call"].endswith("/fork"):
            known["forkID"] = json.loads(text)[0]["sandbox"]["sandboxID"]
        elif isinstance(call["answer"], dict):
            known.update(json.loads(text))
    print("[\n" + ",\n".join(map(json.dumps, calls)) + "\n]")


main(*sys.argv[1:])
