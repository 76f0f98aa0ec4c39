// Scanning a directory at start-up or after a reload, when the disk fails temporarily or images are missing.
define begun: begin $*; watch adopt ready problems=what log:problem; done recover
define collects: watch list_index_folders; skip 2d; wait 1s
define problems: page /status/ problems.about

# retries a failed start-up scan, and reports no problem if the retry succeeds
begin; done recover transfer={fetched={bytes=0 blocks=0} reused={bytes=0 blocks=0} linked={bytes=0 blocks=0} served={bytes=5 blocks=1}}
watch adopt=root ready problems; done adopt unread=true; wait 500ms step=1ms
----
  after 500ms: disk adopt site root=/srv/site
has a A@0; done adopt; page /status/ images transfer.served.bytes; collects
----
  ready
  /status/ images=1 transfer.served.bytes=5
  after 2d: disk list_index_folders

# reports a directory that stays unreadable for eight seconds, and starts with the images that it could read
define later: wait 5s step=100ms until=adopt
define both: has a A@0; has b B@0; done adopt unread=true
begun; has a A@0; done adopt unread=true
repeat 2: later; fail adopt; later; both // A failed scan does not discard earlier results.
page /status/ images; collects // No index is collected, since an unread image may need it.
----
  disk adopt site
  after 500ms: disk adopt site
  after 1s: disk adopt site
  after 2s: disk adopt site
  after 4s: disk adopt site
  log problem
  ready
  problem: start: /site: io (open_directory: EIO)
  /status/ images=2

# reports a corrupt state file from the first scan once, even if the second scan succeeds
define aside: done adopt problems=["/site/x: x.state cannot be read as a state; kept as .x.state.backup.1"] $*
begun; aside unread=true complete=false; wait 500ms; aside; collects
----
  disk adopt site
  after 500ms: disk adopt site
  log problem
  ready
  problem: start: /site/x: x.state cannot be read as a state; kept as .x.state.backup.1

# scans directories in sequence, and rescans only those that were read incompletely
begun one site two; done adopt unread=true
----
  disk adopt one
  disk adopt site
has a A@0; done adopt adopt unread=true; wait 500ms; done adopt; page /status/ images
----
  disk adopt two
  after 500ms: disk adopt one
  disk adopt two
  /status/ images=0
done adopt; page /status/ images
----
  ready
  /status/ images=1

# fails to start and names every unusable directory when some directories cannot be served
begin site two three; has a A@0; done recover adopt; watch ready failed=[code detail]
fail adopt exchange_unsupported "/srv/two: no"; fail adopt exchange_unsupported "/srv/three: no"; page /status/ images; open
----
  failed code=exchange_unsupported detail="/srv/two: no; /srv/three: no"
  /status/ images=0
  open: nothing

# does not become ready when it is stopped during the start-up scan
begin; done recover adopt unread=true; wait 500ms; watch ready stopped
stop; has a A@0; done adopt save_transfer
----
  stopped

# applies a configuration change made during the start-up scan after that scan finishes
begin; done recover adopt unread=true; config other; wait 500ms
has a A@0; done adopt; page /configs/ keys; open; done adopt; page /configs/ keys
----
  /configs/ keys=[]
  open: adopt other
  /configs/ keys=[other]

# serves a directory that is configured while a server without directories is starting
begin []; config other; watch ready adopt; done recover
----
  ready
  disk adopt other

# retries the failed scan of a directory that is added at run time
start; config other site; done adopt unread=true problems=["/other/x: x.state is set aside"]; page /configs/ keys; open
----
  /configs/ keys=[site]
  open: nothing
config other site; wait 1s; done adopt; page /configs/ keys; page /status/ problems.what // A second reload arrives during the backoff.
----
  /configs/ keys=[other site]
  /status/ problems.what=["x.state is set aside"]

# rescans an unreadable directory with increasing backoff, and recovers without a restart
define later: wait 1h until=adopt
begin; done recover adopt unread=true; repeat 4: later; done adopt unread=true
watch adopt; later; done adopt unread=true; problems; later; fail adopt; problems; later
----
  after 8s: disk adopt site
  /status/ problems.about=["start: /site"]
  after 8s: disk adopt site
  /status/ problems.about=["start: /site"]
  after 16s: disk adopt site
has a A@0; done adopt; page /status/ images problems; wait 1h step=1min
----
  /status/ images=1 problems=[]

# suggests checking the mount when all images are missing from the disk
has a A@0 missing=true; has b A@0 missing=true; start; watch problems=what
----
  problem: images of site: 2 of 2 paths are missing from /srv/site: the server downloads them again from its peers; if the file system is not mounted, stop the server, mount it and start the server again

# reports only the count when some images are missing, and then each one that cannot be restored
has a A@0 missing=true; has b A@0; has c A@0 missing=true; start; page /status/ problems.what
repeat 2: fail put_promise; problems
----
  /status/ problems.what=["2 of 3 paths are missing from /srv/site: the server downloads them again from its peers"]
  /status/ problems.about=["images of site" "damage of /site/a"]
  /status/ problems.about=["damage of /site/a" "damage of /site/c"]

# does not serve the index of a missing image until the image is restored
has a A@0 missing=true; start; watch Error=text read_index; send c1 GetIndexAt
----
  to c1: answer Error text="image not on the disk"
done put_promise load_index prepare_stage commit; send c1 GetIndexAt
----
  disk read_index A

# reports no missing images when all are present or their directory is no longer served
has a A@0; start; problems; has a A@0 missing=true; start; config; problems
----
  /status/ problems.about=[] (2 times)

# reports a directory that was read-only at start-up until an image is stored there or it is no longer served
begin; done recover adopt problems=["directory /srv/site: read_only" "directory /srv/site2: read_only"]
upload a A@0; problems; done put_promise load_index prepare_stage commit; problems
----
  /status/ problems.about=["start: directory /srv/site" "start: directory /srv/site2"]
  /status/ problems.about=["start: directory /srv/site2"]
begin site more; done recover adopt adopt problems=["directory /srv/more: read_only"]; problems; config site; problems
----
  /status/ problems.about=["start: directory /srv/more"]
  /status/ problems.about=[]

# scrubs images when the device or inode of their directory changes, and not otherwise
has a A@0; start; watch scrub_shape put_promise problems; repeat 2: space identity="1:1"; wait 1s
----
  nothing
space identity="1:2"; wait 1s; done scrub_shape wrong="open_directory: ENOENT"
----
  after 1s: disk scrub_shape /site/a A
  disk put_promise /site/a A@0
  problem: damage of /site/a

# scrubs images when their directory is configured again, at the same or another location
define back: has a A@0; start; config; config site root=$*; has a A@0; done adopt; wait 1s; open
back /srv/site; back /mnt/site
----
  open: scrub_shape /site/a A (2 times)
