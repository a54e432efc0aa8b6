"""Makes HTTPS requests without any setting for certificates. The first argument names one of the functions."""
import http.client
import pathlib
import ssl
import sys
import time
import urllib.parse
import urllib.request


def get(url: str) -> None:
    from pip._vendor import requests
    print(requests.get(url).text, end="")


def events(base: str) -> None:
    """Asks for the second line only when the first has arrived."""
    from pip._vendor import requests
    lines = requests.post(base + "/events", data=" question", stream=True, timeout=20).iter_lines()
    print(next(lines).decode())
    requests.get(base + "/next").raise_for_status()
    print(next(lines).decode())


def strict(url: str) -> None:
    """Checks certificates as Python 3.13 does by default."""
    context = ssl.create_default_context()
    context.verify_flags |= ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN
    print(urllib.request.urlopen(url, context=context).read().decode(), end="")


def bytewise(url: str) -> None:
    """Sends each byte of a request in a TLS record of its own."""
    parts = urllib.parse.urlsplit(url)
    connection = http.client.HTTPSConnection(parts.netloc)
    for byte in f"GET {parts.path} HTTP/1.1\r\nHost: {parts.netloc}\r\nAuthorization: Bearer own\r\n\r\n".encode():
        connection.send(bytes([byte]))
    response = http.client.HTTPResponse(connection.sock)
    response.begin()
    print(response.read().decode(), end="")


def until(url: str, wanted: str, first_file: str) -> None:
    """Repeats a request on one connection until its answer has a text, for up to a minute. Saves the first one."""
    parts = urllib.parse.urlsplit(url)
    connection = http.client.HTTPSConnection(parts.netloc)
    connection.connect()
    connection.auto_open = 0
    for attempt in range(1200):
        connection.request("GET", parts.path)
        answer = connection.getresponse().read().decode()
        if attempt == 0:
            pathlib.Path(first_file).write_text(answer)
        if wanted in answer:
            return
        time.sleep(0.05)
    sys.exit("the last answer was " + answer)


globals()[sys.argv[1]](*sys.argv[2:])
