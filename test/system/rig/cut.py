"""
Simulates a power cut by shutting down a mounted file system, so that no further writes reach its disk.

    cut.py MOUNT_POINT IMAGE lost|written

Refuses anything but the mount point of the loop device that is backed by the file IMAGE.

`lost` discards everything that is only in memory, including the journal. `written` first flushes the journal, which
preserves names and sizes but not unsynced file data. A real power cut can leave either state.

Prints `unsupported` and changes nothing if the file system cannot be shut down, like Btrfs on Linux 6.18.
"""

import errno
import fcntl
import struct
import sys

from loop_mount import open_loop_mount

FS_IOC_SHUTDOWN = 0x8004587D
FLAGS = {"written": 1, "lost": 2}

mount_point, image, journal = sys.argv[1:]
try:
    fcntl.ioctl(open_loop_mount(mount_point, image), FS_IOC_SHUTDOWN, struct.pack("I", FLAGS[journal]))
except OSError as error:
    if error.errno != errno.ENOTTY:
        raise
    print("unsupported")
