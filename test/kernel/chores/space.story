// A reserve is left on every disk: downloads that run come to their end, and nothing more begins.
define read-only: space refusal={code=read_only detail=EROFS} $*

# an upload is refused while a disk is short, and not before and after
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

# an image that is here already needs no room, and another disk has its own
start; upload a A@0; done put_promise; watch answer put_promise
space freeBytes=128MiB; upload a A@0 signature=1
space freeBytes=128MiB root=/srv/other; upload b B@0
----
  to c1: accepted /site/a A
  disk put_promise /site/b B@0

# a short disk is logged once, not at every look
start; watch log; repeat 2: space freeBytes=128MiB
----
  log problem

# a read-only disk is a problem until it can be written, although nothing is uploaded
start; watch problems=what; read-only; space; read-only root=null; space root=null
----
  problem: disk of /srv/site: cannot write new files there: the file system is read-only (read_only: EROFS); check the kernel log (dmesg), then remount it read-write
  problem over: disk of /srv/site
  problem: disk of the database: cannot write new files there: the file system is read-only (read_only: EROFS); check the kernel log (dmesg), then remount it read-write
  problem over: disk of the database

# a read-only disk that the start has found is not told twice
begin; done recover adopt problems=["directory /srv/site: the file system is read-only"]; watch problems; read-only
----
  problem: start: directory /srv/site
  problem over: start: directory /srv/site
  problem: disk of /srv/site

# a directory that is not served has another problem
start; watch problems; read-only root=/srv/new
----
  nothing
