// Free-space monitoring: when a disk reaches its reserve, running downloads finish but no new ones start.
define read-only: space refusal={code=read_only detail=EROFS} $*

# rejects uploads only while a disk is low on space
define short: start; upload a A@0; done put_promise; watch answer problems put_promise; space freeBytes=128MiB $*
define refused: upload b A@0; page /status/ downloads; space freeBytes=1GiB $*; upload b A@1
short; refused
----
  problem: space in /srv/site
  to c1: refused /site/b A no_space
  /status/ downloads=1
  problem over: space in /srv/site
  disk put_promise /site/b A@1
short root=null; refused root=null
----
  problem: space in the database
  to c1: refused /site/b A no_space
  /status/ downloads=1
  problem over: space in the database
  disk put_promise /site/b A@1

# accepts an upload despite low space if the image is already known or the full disk is unrelated
start; upload a A@0; done put_promise; watch answer put_promise
space freeBytes=128MiB; upload a A@0 signature=1
space freeBytes=128MiB root=/srv/other; upload b B@0
----
  to c1: accepted /site/a A
  disk put_promise /site/b B@0

# logs low disk space once, not at every measurement
start; watch log; repeat 2: space freeBytes=128MiB
----
  log problem

# reports a read-only disk until it is writable again, even without any upload
start; watch problems=what; read-only; space; read-only root=null; space root=null
----
  problem: disk of /srv/site: cannot write new files there: the file system is read-only (read_only: EROFS); add the directory to ReadWritePaths= in the systemd unit and restart, or check the kernel log (dmesg) and remount it read-write
  problem over: disk of /srv/site
  problem: disk of the database: cannot write new files there: the file system is read-only (read_only: EROFS); add the directory to ReadWritePaths= in the systemd unit and restart, or check the kernel log (dmesg) and remount it read-write
  problem over: disk of the database

# replaces the start-up problem about a read-only disk instead of reporting the disk twice
begin; done recover adopt problems=["directory /srv/site: the file system is read-only"]; watch problems; read-only
----
  problem: start: directory /srv/site
  problem over: start: directory /srv/site
  problem: disk of /srv/site

# does not report a read-only disk for a directory that is not being served
start; watch problems; read-only root=/srv/new
----
  nothing
