"""Reads a directory as the lines of stdin say: see driver.mjs."""

import errno
import os
import sys
import time

sys.dont_write_bytecode = True
sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../../readers"))
import ciruela_reader

what, path = sys.argv[1:]


def say(text):
    print(text, flush=True)


def following():
    line = sys.stdin.readline()
    if line == "":
        sys.exit()
    return line.strip()


def request(version):
    say("opened")
    while (line := following()) != "close":
        with version.open(line) as file:
            say(file.read())


def load(version):
    with version.open("a") as file:
        say(int(file.read()))


if what == "load":
    value = ciruela_reader.latest(path, load, on_error=lambda _: say("error"))
    while True:
        try:
            value()
        except FileNotFoundError:
            pass  # there is no version yet
        time.sleep(0.01)
if what == "watch":
    for version in ciruela_reader.versions(path):
        with version.open("a") as file:
            say(file.read())
        following()
while True:
    following()  # "open"
    try:
        with ciruela_reader.open_version(path) as version:
            request(version)
        say("closed")
    except ciruela_reader.VersionGone:
        say("gone")
    except OSError as error:
        say(errno.errorcode[error.errno])
