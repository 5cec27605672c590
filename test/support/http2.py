"""HTTP/2 by hand, to do with it what no client library would (RFC 9113, RFC 7541)."""

import select
import socket
import struct
import time

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE, CONTINUATION = (
    0, 1, 3, 4, 6, 7, 8, 9)
END_STREAM, END_HEADERS, ACK = 1, 4, 1
FRAME_MAX = 16384  # bytes of a frame's payload, unless the other end allows more


def frames_in(data):
    """The whole frames at its front, each as (kind, flags, stream, payload); and what is left of it."""
    frames, at = [], 0
    while len(data) - at >= 9:
        end = at + 9 + int.from_bytes(data[at:at + 3], "big")
        if len(data) < end:
            break
        frames.append((data[at + 3], data[at + 4], int.from_bytes(data[at + 5:at + 9], "big"),
                       data[at + 9:end]))
        at = end
    return frames, data[at:]


def frame(kind, flags, stream, payload=b""):
    return struct.pack(">I", len(payload))[1:] + bytes([kind, flags]) + struct.pack(
        ">I", stream) + payload


def integer(value):
    """With a prefix of seven bits."""
    if value < 127:
        return bytes([value])
    value -= 127
    out = bytes([127])
    while value >= 128:
        out += bytes([value % 128 + 128])
        value //= 128
    return out + bytes([value])


def headers(pairs):
    """Literals, neither indexed nor compressed."""
    return b"".join(b"\0" + integer(len(n)) + n + integer(len(v)) + v for n, v in pairs)


def call_headers(path, more=()):
    return headers([(b":method", b"POST"), (b":scheme", b"http"), (b":path", path),
                    (b":authority", b"chaos"), (b"content-type", b"application/grpc"),
                    (b"te", b"trailers"), *more])


def message(body):
    return struct.pack(">BI", 0, len(body)) + body


def field(number, body):
    """A length-delimited protobuf field."""
    size, out = len(body), b""
    while size >= 128:
        out += bytes([size % 128 + 128])
        size //= 128
    return bytes([number << 3 | 2]) + out + bytes([size]) + body


class Connection:
    """A client that has said hello. Stream ids are the caller's."""

    def __init__(self, address, window=65535):
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), timeout=10)
        self.send(PREFACE, frame(SETTINGS, 0, 0, struct.pack(">HI", 4, window)))

    def send(self, *frames):
        """False once the other end has had enough."""
        try:
            self.socket.sendall(b"".join(frames))
            return True
        except OSError:
            return False

    def call(self, stream, path, body):
        data = message(body)
        parts = [data[at:at + FRAME_MAX] for at in range(0, len(data), FRAME_MAX)]
        return self.send(frame(HEADERS, END_HEADERS, stream, call_headers(path)),
                         *(frame(DATA, 0, stream, part) for part in parts[:-1]),
                         frame(DATA, END_STREAM, stream, parts[-1]))

    def closed(self, timeout_s=5):
        """Whether the other end closes in time; reads what comes until then."""
        self.socket.settimeout(timeout_s)
        try:
            while self.socket.recv(1 << 16):
                pass
            return True
        except TimeoutError:
            return False
        except OSError:
            return True

    def close(self):
        self.socket.close()


class Caller:
    """A client that keeps to the other end's flow control, and reads what it must for that. Its own
    windows are `window`, for the connection and for each stream: what it does not read beyond them never
    leaves the other end."""

    def __init__(self, address, window=1 << 30):
        self.connection = Connection(address, window=window)
        self.socket = self.connection.socket
        if window > 65535:
            self.connection.send(frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", window - 65535)))
        self.first_window, self.window = 65535, 65535
        self.streams = {}  # what each may send: beyond the first window
        self.tail = b""  # of all that was received
        self.ended = False  # by the other end
        self.unread = b""
        self.poll = select.poll()
        self.poll.register(self.socket, select.POLLIN)

    def close(self):
        self.connection.close()

    def room(self, stream):
        return min(self.window, self.first_window + self.streams.get(stream, 0))

    def open(self, stream, path):
        self.streams[stream] = 0
        return self.connection.send(frame(HEADERS, END_HEADERS, stream, call_headers(path)))

    def data(self, stream, body, end=False):
        """How much of it was sent; all once the other end has had enough."""
        body, sent, frames = memoryview(body), 0, []
        while sent < len(body) and self.room(stream) > 0:
            piece = body[sent:sent + min(self.room(stream), FRAME_MAX)]
            sent += len(piece)
            frames.append(frame(DATA, int(end and sent == len(body)), stream, piece))
            self.window -= len(piece)
            self.streams[stream] -= len(piece)
        return sent if self.connection.send(*frames) else len(body)

    def listen(self, timeout_s):
        """Takes in what has come, or the first that comes in time; the streams that are over."""
        over = []
        while not self.ended and self.poll.poll(1000 * timeout_s):
            try:
                more = self.socket.recv(1 << 20)
            except OSError:
                more = b""
            self.ended = not more
            self.tail = (self.tail + more)[-4096:]
            self.unread += more
            timeout_s = 0
        frames, self.unread = frames_in(self.unread)
        for kind, flags, stream, payload in frames:
            self._take(kind, flags, stream, payload)
            if kind == RST_STREAM or (kind in (HEADERS, DATA) and flags & END_STREAM):
                over.append(stream)
        return over

    def _take(self, kind, flags, stream, payload):
        if kind == WINDOW_UPDATE:
            more = struct.unpack(">I", payload)[0]
            if stream == 0:
                self.window += more
            else:
                self.streams[stream] = self.streams.get(stream, 0) + more
        if kind == SETTINGS and not flags & ACK:
            for at in range(0, len(payload), 6):
                number, value = struct.unpack(">HI", payload[at:at + 6])
                self.first_window = value if number == 4 else self.first_window
            self.connection.send(frame(SETTINGS, ACK, 0))


def call_all(address, path, bodies, at_once=32, timeout_s=60):
    """A call for each body, so many at a time, over one connection; how many ended in time."""
    caller, bodies = Caller(address), iter(bodies)
    waiting, stream, ended = {}, 1, 0  # by stream: what is left to send
    until = time.monotonic() + timeout_s
    while not caller.ended and time.monotonic() < until:
        while len(waiting) < at_once and (body := next(bodies, None)) is not None:
            caller.open(stream, path)
            waiting[stream] = memoryview(message(body))
            stream += 2
        if not waiting:
            break
        for number, left in waiting.items():
            if left:
                waiting[number] = left[caller.data(number, left, end=True):]
        for number in caller.listen(0.5):
            ended += waiting.pop(number, None) is not None
    caller.close()
    return ended
