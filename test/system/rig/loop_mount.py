"""
Verifies that a directory is the mount point of a test's own disk image. This module only reads, so that its refusals can
be tested on any directory.
"""

import os


def open_loop_mount(mount_point, image, devices="/sys/dev/block"):
    """
    Returns a descriptor of the mount point, or exits. Act only on that descriptor: after an unmount, the path refers to
    the file system underneath.
    """
    directory = os.open(mount_point, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    device = os.fstat(directory).st_dev
    if device in (os.stat("..", dir_fd=directory).st_dev, os.stat("/").st_dev):
        raise SystemExit(f"{mount_point} is not the mount point of a test disk")
    try:
        with open(f"{devices}/{os.major(device)}:{os.minor(device)}/loop/backing_file") as file:
            backing_file = file.read().rstrip("\n")
    except FileNotFoundError:
        raise SystemExit(f"{mount_point} is not on a loop device")
    if backing_file != os.path.realpath(image):
        raise SystemExit(f"{mount_point} is backed by {backing_file}, not by {image}")
    return directory
