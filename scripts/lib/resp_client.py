"""A small client for servers that speak the protocol of Redis."""

import socket


class Refused(RuntimeError):
    """The server has answered with an error."""


def encoded(*commands):
    """Each is a list of words."""
    return b"".join(b"*%d\r\n%b" % (len(words), b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in words)) for words in commands)


class Connection:
    def __init__(self, address, timeout=60):
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), timeout=timeout)
        self.stream = self.socket.makefile("rb", buffering=1 << 16)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        self.stream.close()
        self.socket.close()

    def send(self, *commands):
        self.socket.sendall(encoded(*commands))

    def reply(self):
        line = self.stream.readline()
        if line[:1] == b"$":
            size = int(line[1:])
            return None if size < 0 else self.stream.read(size + 2)[:-2]
        if line[:1] in (b"+", b":"):
            return line[1:-2]
        if line[:1] == b"*":
            return [self.reply() for _ in range(int(line[1:]))]
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the server closed the connection")
        raise Refused(line.decode(errors="replace").strip())

    def ask(self, *words):
        self.send([word.encode() for word in words])
        return self.reply()

    def ask_all(self, commands):
        self.send(*commands)
        return [self.reply() for _ in commands]

    def info(self, section):
        lines = self.ask("INFO", section).decode().splitlines()
        return dict(line.split(":", 1) for line in lines if ":" in line)
