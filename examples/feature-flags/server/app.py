"""A web application that keeps the flags in memory, and reloads them for each new version."""

import json
import os
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer

import ciruela_reader


def load(version):
    with version.open("flags.json", encoding="utf-8") as file:
        return json.load(file)


flags = ciruela_reader.latest("/srv/ciruela/flags/current", load)


def is_on(name):
    try:
        return flags().get(name, False)
    except FileNotFoundError:
        return False  # Every flag is off until the first deployment.


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        checkout = "new" if is_on("new-checkout") else "old"
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f"Python shows the {checkout} checkout\n".encode())


ThreadingTCPServer.allow_reuse_address = True
address = os.environ.get("HOST", "127.0.0.1"), int(os.environ.get("PORT", 8000))
ThreadingTCPServer(address, Handler).serve_forever()
