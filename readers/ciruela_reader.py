"""Reads a directory that Ciruela replaces atomically, so that all files of one request come from the same version.

    import ciruela_reader

    with ciruela_reader.open_version("/srv/ciruela/site/current") as version:
        with version.open("a.json") as a, version.open("b.json") as b:
            answer = json.load(a), json.load(b)

    prices = ciruela_reader.latest("/srv/ciruela/site/current", load)  # prices() returns the last good result of load

    for version in ciruela_reader.versions("/srv/ciruela/site/current"):
        try:
            load(version)  # called for the current version, and then for each new one
        except Exception:
            logging.exception("this version was not loaded")

Requires only Linux and Python 3.8. If no package has installed this module, copy it into your project.
"""

from __future__ import annotations

import errno
import os
import sys
import time
import traceback
from typing import IO, Any, Callable, Iterator, TypeVar

__all__ = ["Version", "VersionGone", "latest", "open_version", "versions"]

MISSING = (errno.ENOENT, errno.ENOTDIR, errno.ESTALE)
T = TypeVar("T")


class VersionGone(OSError):
    """A file is missing because its version was replaced and is being deleted. Retry to read the new version."""


class Version:
    """One version of a deployed directory, which is held open until its `with` block ends.

    fd    descriptor of the directory, for `dir_fd=` and `os.listdir`
    path  path of the same directory, for functions that do not accept a descriptor
    id    identifies the version on this machine only; use it as a cache key
    """

    def __init__(self, place: str) -> None:
        self._place = place
        self.fd = os.open(place, os.O_RDONLY | os.O_DIRECTORY)
        self.path = f"/proc/self/fd/{self.fd}"
        self.id = _id_of(os.fstat(self.fd))

    def open(self, name: str, mode: str = "r", **options: Any) -> IO[Any]:
        """Works like the built-in `open`, with a name relative to this version, such as `images/a.png`."""
        try:
            return open(name, mode, opener=lambda file, flags: os.open(file, flags, dir_fd=self.fd), **options)
        except OSError as error:
            self._explain(error)
            raise

    def close(self) -> None:
        if self.fd >= 0:
            os.close(self.fd)
        self.fd = -1

    def __enter__(self) -> Version:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        try:
            self._explain(error)
        finally:
            self.close()

    def _explain(self, error: BaseException | None) -> None:
        if isinstance(error, VersionGone) or not isinstance(error, OSError) or error.errno not in MISSING:
            return
        if _present(self._place) != self.id:
            what = "this version was replaced, and one of its files is missing"
            advice = "retry the read, and set the server's --keep-replaced to longer than your slowest request"
            raise VersionGone(error.errno, f"{what}: {advice}", self._place) from error


def open_version(path: str | os.PathLike[str]) -> Version:
    """Opens the current version. Raises FileNotFoundError if no version has been deployed yet."""
    return Version(os.path.abspath(path))


def latest(
    path: str | os.PathLike[str], load: Callable[[Version], T], on_error: Callable[[Exception], object] | None = None
) -> Callable[[], T]:
    """Returns a function that gives the last good result of `load`. Each call checks for a new version and loads it.

    The current version is loaded at once. Until a load succeeds, errors are raised, including FileNotFoundError from the getter.
    After that, errors go to `on_error` or to stderr, and the previous value is kept until the next version arrives.
    It uses no thread or lock, so it is safe across a fork. Threads that see a new version at the same time each load it.
    """
    place = os.path.abspath(path)
    last: tuple[str | None, T] | None = None  # last version tried and last good value, in one tuple for atomic updates

    def value() -> T:
        nonlocal last
        present, known = _present(place), last
        if known is not None and present in (None, known[0]):
            return known[1]
        try:
            with Version(place) as version:
                last = known = version.id, load(version)
        except Exception as error:
            if last is None:
                raise
            last = known = present, last[1]
            if on_error is None:
                print(f"{place}: this version was not loaded, and the next one will be tried:", file=sys.stderr)
                traceback.print_exc()
            else:
                on_error(error)
        return known[1]

    if _present(place) is not None:
        value()
    return value


def versions(path: str | os.PathLike[str], interval: float = 0.1) -> Iterator[Version]:
    """Yields the current version, and then each new version, for ever. A version that is quickly replaced may be skipped.

    A version that arrives while the loop body runs is yielded afterwards. Each version is closed when the loop continues. A body
    that takes longer than the server's `--keep-replaced` may get `VersionGone`, and can continue with the next version.
    An uncaught error in the body ends the loop. A thread that runs this loop does not survive a fork; use `latest` in that case.
    `interval` is the polling interval in seconds. Each poll takes a few microseconds.
    """
    place = os.path.abspath(path)
    told = None
    while True:
        version = None if _present(place) in (None, told) else _opened(place)
        if version is None:
            time.sleep(interval)
            continue
        with version:
            if version.id != told:
                told = version.id
                yield version


def _opened(place: str) -> Version | None:
    try:
        return Version(place)
    except OSError as error:
        if error.errno not in MISSING:
            raise
        return None  # The path was removed meanwhile, or is a regular file.


def _present(place: str) -> str | None:
    try:
        return _id_of(os.stat(place))
    except OSError as error:
        if error.errno not in MISSING:
            raise
        return None


def _id_of(stat: os.stat_result) -> str:
    return f"{stat.st_dev}:{stat.st_ino}:{stat.st_mtime_ns}"
