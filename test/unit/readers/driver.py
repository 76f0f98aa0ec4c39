"""Exposes the Python reader library to the tests through the line protocol described in driver.mjs."""

import errno
import os
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../../../readers"))
import ciruela_reader

mode, path = sys.argv[1:]


def reply(text):
    print(text, flush=True)


def read_line():
    line = sys.stdin.readline()
    if line == "":
        sys.exit()
    return line.strip()


def request(version):
    reply("opened")
    while (line := read_line()) != "close":
        with version.open(line) as file:
            reply(file.read())


def load(version):
    with version.open("a") as file:
        reply(int(file.read()))


if mode == "load":
    value = ciruela_reader.latest(path, load, on_error=lambda _: reply("error"))
    while True:
        try:
            value()
        except FileNotFoundError:
            pass  # No version has been uploaded yet.
        time.sleep(0.01)
if mode == "watch":
    for version in ciruela_reader.versions(path):
        with version.open("a") as file:
            reply(file.read())
        read_line()
while True:
    read_line()  # Wait for the "open" command.
    try:
        with ciruela_reader.open_version(path) as version:
            request(version)
        reply("closed")
    except ciruela_reader.VersionGone:
        reply("gone")
    except OSError as error:
        reply(errno.errorcode[error.errno])
