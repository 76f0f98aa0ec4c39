"""Reads a directory that Ciruela replaces as a whole: all files of one request are of one version.

    import ciruela_reader

    with ciruela_reader.open_version("/srv/ciruela/site/current") as version:
        with version.open("a.json") as a, version.open("b.json") as b:
            answer = json.load(a), json.load(b)

    prices = ciruela_reader.latest("/srv/ciruela/site/current", load)  # prices() is the last good value of load(version)

    for version in ciruela_reader.versions("/srv/ciruela/site/current"):
        try:
            load(version)  # once for the present version, and once for each new one
        except Exception:
            logging.exception("this version was not loaded")

It needs Linux, Python 3.8 and nothing else: copy this file where no package has it.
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
    """A file is missing because a newer version came and this one is being deleted. The next request reads the newer one."""


class Version:
    """One version, which stays open until its `with` has ended.

    fd    the directory, for `dir_fd=` and `os.listdir`
    path  the same as a path, for functions that take no descriptor
    id    another one for each version, on this machine alone: for caches
    """

    def __init__(self, place: str) -> None:
        self._place = place
        self.fd = os.open(place, os.O_RDONLY | os.O_DIRECTORY)
        self.path = f"/proc/self/fd/{self.fd}"
        self.id = _id_of(os.fstat(self.fd))

    def open(self, name: str, mode: str = "r", **options: Any) -> IO[Any]:
        """Like the function `open`, with a name such as `images/a.png`."""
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
    """The present version. Raises FileNotFoundError while there is none."""
    return Version(os.path.abspath(path))


def latest(
    path: str | os.PathLike[str], load: Callable[[Version], T], on_error: Callable[[Exception], object] | None = None
) -> Callable[[], T]:
    """A function that returns what `load` has made of the last good version. Each call looks at the path, and loads a new version.

    The present version is loaded at once. Until there is a good value errors are raised, by the function also FileNotFoundError.
    Later the error of a version goes to `on_error`, else to stderr, and the value stays until the next version.
    It has no thread and no lock, which a fork would break: threads that meet a new version at the same time each load it.
    """
    place = os.path.abspath(path)
    last: tuple[str | None, T] | None = None  # the version that was tried, and the good value: threads change both at once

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
    """Gives the present version, and then waits for each new one that stays, without an end.

    A version that comes while the body of the loop runs is given after it. The version is closed when the loop goes on. A body
    that takes longer than `--keep-replaced` of the server may get `VersionGone`, and can go on with the next version.
    An error that the body does not catch ends the loop. A thread that runs it does not survive a fork: see `latest`.
    `interval`: seconds between two looks at the path, which cost some microseconds each.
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
        return None  # it was removed meanwhile, or is a file


def _present(place: str) -> str | None:
    try:
        return _id_of(os.stat(place))
    except OSError as error:
        if error.errno not in MISSING:
            raise
        return None


def _id_of(stat: os.stat_result) -> str:
    return f"{stat.st_dev}:{stat.st_ino}:{stat.st_mtime_ns}"
