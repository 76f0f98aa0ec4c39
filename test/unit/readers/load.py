"""Load generator for the Python reader library. It behaves like load.mjs."""

import json
import os
import signal
import sys
import threading
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../../../readers"))
import ciruela_reader

REQUESTS_PER_SECOND = 1000
path = sys.argv[1]
requests = mixed = 0
versions = set()
failed = []


def text(version, name):
    with version.open(name) as file:
        return file.read()


def watch_versions():
    for version in ciruela_reader.versions(path):
        print("told", text(version, "version"), flush=True)


def request(turn, due):
    """Reads three files with a pause after the first, during which the version may be replaced."""
    global mixed
    with ciruela_reader.open_version(path) as version:
        first = text(version, "version")
        if due > time.monotonic():  # Never sleep when behind schedule: on a busy machine even sleep(0) yields the CPU.
            time.sleep(max(0, due - time.monotonic()))
        if {text(version, f"only-in-{first}"), text(version, f"pages/{turn % 10}")} != {first}:
            mixed += 1
        versions.add(first)


def end(_signal, _frame):
    seconds = round(time.monotonic() - started_at)
    counts = {"requests": requests, "mixed": mixed, "versions": len(versions), "failed": len(failed)}
    print(json.dumps({**counts, "seconds": seconds, "example": failed[0] if failed else None}), flush=True)
    os._exit(0)


signal.signal(signal.SIGTERM, end)
threading.Thread(target=watch_versions, daemon=True).start()
started_at = time.monotonic()
while True:
    requests += 1
    try:
        request(requests, started_at + requests / REQUESTS_PER_SECOND)
    except OSError as error:
        failed.append(repr(error))
