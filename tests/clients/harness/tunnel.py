"""An HTTP proxy that leads every CONNECT to one server."""

import contextlib
import http.server
import select
import socket
import threading


class _Tunnel(http.server.BaseHTTPRequestHandler):
    def do_CONNECT(self):
        self.server.seen.add((self.path, self.headers["Proxy-Authorization"]))
        with socket.create_connection(self.server.target) as far, contextlib.suppress(ConnectionError):
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            other = {far: self.connection, self.connection: far}
            while True:
                for ready in select.select(list(other), [], [])[0]:
                    if not (data := ready.recv(65536)):
                        return
                    other[ready].sendall(data)


@contextlib.contextmanager
def tunnel(target):
    """Yields the proxy. Its `seen` has the address and the login of each request."""
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), _Tunnel) as server:
        server.target, server.seen = target, set()
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()
