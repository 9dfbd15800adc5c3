"""A service that appends each line that it receives on port 7000 to a file, and repeats the line once it is synced.

Takes the path of the file, which it locks and keeps open. It exits if a write fails, as it does after an NFS client has
lost its lock.
"""
import fcntl
import os
import socket
import sys


def main() -> None:
    ledger = os.open(sys.argv[1], os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    os.fsync(os.open(os.path.dirname(sys.argv[1]), os.O_RDONLY))
    fcntl.lockf(ledger, fcntl.LOCK_EX)
    server = socket.create_server(("", 7000))
    while True:
        client, _ = server.accept()
        client.settimeout(5)
        try:
            line = client.recv(100)
            os.write(ledger, line)
            os.fsync(ledger)
            client.sendall(line)
        except (TimeoutError, ConnectionError):
            pass
        client.close()


main()
