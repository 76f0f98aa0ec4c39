"""
Verifies that a directory is the mount point of a test's own disk image. This module only reads, so that its refusals can
be tested on any directory.
"""

import fcntl
import os
import struct

BTRFS_IOC_DEV_INFO = 0xD000941E
DEV_INFO_BYTES = 4096
DEV_INFO_PATH = 3072


def block_device_of(directory):
    """Btrfs gives its files an anonymous device number, so it must name its first block device itself."""
    try:
        info = bytearray(struct.pack("Q", 1).ljust(DEV_INFO_BYTES, b"\0"))
        fcntl.ioctl(directory, BTRFS_IOC_DEV_INFO, info)
        return os.stat(bytes(info[DEV_INFO_PATH:]).split(b"\0")[0]).st_rdev
    except OSError:
        return os.fstat(directory).st_dev


def open_loop_mount(mount_point, image, devices="/sys/dev/block"):
    """
    Returns a descriptor of the mount point, or exits. Act only on that descriptor: after an unmount, the path refers to
    the file system underneath.
    """
    directory = os.open(mount_point, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    device = os.fstat(directory).st_dev
    if device in (os.stat("..", dir_fd=directory).st_dev, os.stat("/").st_dev):
        raise SystemExit(f"{mount_point} is not the mount point of a test disk")
    device = block_device_of(directory)
    try:
        with open(f"{devices}/{os.major(device)}:{os.minor(device)}/loop/backing_file") as file:
            backing_file = file.read().rstrip("\n")
    except FileNotFoundError:
        raise SystemExit(f"{mount_point} is not on a loop device")
    if backing_file != os.path.realpath(image):
        raise SystemExit(f"{mount_point} is backed by {backing_file}, not by {image}")
    return directory
