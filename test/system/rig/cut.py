"""
Simulates a power cut by shutting down a mounted file system, so that no further writes reach its disk.

    cut.py MOUNT_POINT lost|written

`lost` discards everything that is only in memory, including the journal. `written` first flushes the journal, which
preserves names and sizes but not unsynced file data. A real power cut can leave either state.
"""

import fcntl
import os
import struct
import sys

FS_IOC_SHUTDOWN = 0x8004587D
FLAGS = {"written": 1, "lost": 2}

directory = os.open(sys.argv[1], os.O_RDONLY | os.O_DIRECTORY)
fcntl.ioctl(directory, FS_IOC_SHUTDOWN, struct.pack("I", FLAGS[sys.argv[2]]))
