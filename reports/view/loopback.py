"""A server for one browser on this machine.

It listens only on the loopback interface. Its URL contains a secret, and requests with a foreign Host header are
refused, so other pages in the same browser can neither read it nor reach it under their own host name. A write must
also come from the page's own origin.
"""

import secrets
import sys
import webbrowser
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from refinery.errors import UserError

MAX_BODY = 16 << 20


class Loopback(ThreadingHTTPServer):
    daemon_threads = True

    def __init__(self, handler: type[Handler], port: int = 0):
        """Port 0 picks a free port. Raises UserError if the port is taken."""
        self.path = f"/{secrets.token_urlsafe(16)}/"
        try:
            super().__init__(("127.0.0.1", port), handler)
        except OSError as error:
            raise UserError(f"port {port}: {(error.strerror or str(error)).lower()}; port 0 picks a free one") from None

    def serve(self, *, browser: bool) -> None:
        """Serve until Ctrl-C. `browser`: open the page."""
        if browser:
            webbrowser.open(self.address)
        with self, suppress(KeyboardInterrupt):
            self.serve_forever()

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Ignore errors from a browser that closed the connection."""
        if not isinstance(sys.exception(), ConnectionError):
            super().handle_error(request, client_address)

    @property
    def address(self) -> str:
        return f"http://127.0.0.1:{self.server_address[1]}{self.path}"


class Handler(BaseHTTPRequestHandler):
    server: Loopback

    def asked(self) -> str | None:
        """Return the URL path after the secret. Send 404 and return None if the host or the secret is wrong."""
        port = self.server.server_address[1]
        known = self.headers.get("Host") in (f"127.0.0.1:{port}", f"localhost:{port}")
        secret = self.server.path
        same = secrets.compare_digest(self.path[: len(secret)].encode(), secret.encode())
        if known and same:
            return self.path[len(secret) :]
        self.send(404, "nothing here")
        return None

    def read_body(self) -> bytes | None:
        """Return what our own page has sent. Refuse and return None if another page has, even with the secret."""
        size = self.headers.get("Content-Length", "")
        if self.headers.get("Origin") != f"http://{self.headers.get('Host')}":
            self.send(403, "only the viewer's own page may write")
        elif not size.isdecimal() or int(size) > MAX_BODY:
            self.send(413, f"more than the limit of {MAX_BODY >> 20} MiB for a row")
        else:
            return self.rfile.read(int(size))
        return None

    def send(self, code: int, body: str | bytes, kind: str = "text/plain; charset=utf-8", **headers: str) -> None:
        """Send a response. `headers` use "_" for "-" and override the default headers."""
        data = body.encode("utf-8", "replace") if isinstance(body, str) else body
        always = {"Content_Type": kind, "Content_Length": str(len(data)), "Cache_Control": "no-store"}
        always |= {"X_Content_Type_Options": "nosniff", "X_Frame_Options": "DENY", "Referrer_Policy": "no-referrer"}
        self.send_response(code)
        for name, value in {**always, **headers}.items():
            if value:
                self.send_header(name.replace("_", "-"), value)
        self.end_headers()
        self.wfile.write(data)

    def log_message(self, format: str, *args: Any) -> None:
        """Log nothing, because the URL contains the secret."""
