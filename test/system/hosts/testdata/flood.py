"""Opens connections to HOST PORT without end, and keeps each until the other side closes it."""
import select
import socket
import sys

address = (socket.gethostbyname(sys.argv[1]), int(sys.argv[2]))
held: dict[int, socket.socket] = {}
ended = select.epoll()
while True:
    wait = 0.0
    try:
        connection = socket.create_connection(address, timeout=1)
        held[connection.fileno()] = connection
        ended.register(connection, select.EPOLLIN)
    except OSError:
        wait = 0.01
    for number, _ in ended.poll(wait):
        held.pop(number).close()
