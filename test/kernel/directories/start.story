// A start, or a directory that comes, whose disk says no for a moment or lacks images.
define begun: begin $*; watch adopt ready problems=what log:problem; done recover
define collects: watch list_index_folders; skip 2d; wait 1s
define problems: page /status/ problems.about

# a directory that a start could not look at is looked at again, and is no problem when it is seen
begin; done recover transfer={fetched={bytes=0 blocks=0} reused={bytes=0 blocks=0} linked={bytes=0 blocks=0} served={bytes=5 blocks=1}}
watch adopt=root ready problems; done adopt unread=true; wait 500ms step=1ms
----
  after 500ms: disk adopt site root=/srv/site
has a A@0; done adopt; page /status/ images transfer.served.bytes; collects
----
  ready
  /status/ images=1 transfer.served.bytes=5
  after 2d: disk list_index_folders

# a directory that cannot be seen for eight seconds is a problem, and the server is there with the rest
define later: wait 5s step=100ms until=adopt
define both: has a A@0; has b B@0; done adopt unread=true
begun; has a A@0; done adopt unread=true
repeat 2: later; fail adopt; later; both // a look that fails as a whole forgets nothing
page /status/ images; collects // an image that was not seen may need any index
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

# a file that the first look has set aside is told, once, also when the second one finds all whole
define aside: done adopt problems=["/site/x: x.state cannot be read as a state; kept as .x.state.backup.1"] $*
begun; aside unread=true complete=false; wait 500ms; aside; collects
----
  disk adopt site
  after 500ms: disk adopt site
  log problem
  ready
  problem: start: /site/x: x.state cannot be read as a state; kept as .x.state.backup.1

# directories are looked at one after the other, and again only those that were not read whole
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

# a start fails when some of its directories cannot be served, names each, and serves none
begin site two three; has a A@0; done recover adopt; watch ready failed=[code detail]
fail adopt exchange_unsupported "/srv/two: no"; fail adopt exchange_unsupported "/srv/three: no"; page /status/ images; open
----
  failed code=exchange_unsupported detail="/srv/two: no; /srv/three: no"
  /status/ images=0
  open: nothing

# a start that is stopped while it waits does not go on
begin; done recover adopt unread=true; wait 500ms; watch ready stopped
stop; has a A@0; done adopt save_transfer
----
  stopped

# a configuration that changes while a start waits is taken when it is over
begin; done recover adopt unread=true; config other; wait 500ms
has a A@0; done adopt; page /configs/ keys; open; done adopt; page /configs/ keys
----
  /configs/ keys=[]
  open: adopt other
  /configs/ keys=[other]

# a directory that is configured while a server without directories starts is served
begin []; config other; watch ready adopt; done recover
----
  ready
  disk adopt other

# a directory that comes while the server runs is looked at again too
start; config other site; done adopt unread=true problems=["/other/x: x.state is set aside"]; page /configs/ keys; open
----
  /configs/ keys=[site]
  open: nothing
config other site; wait 1s; done adopt; page /configs/ keys; page /status/ problems.what // the same is wanted once more meanwhile
----
  /configs/ keys=[other site]
  /status/ problems.what=["x.state is set aside"]

# a directory that the disk has hidden is looked at again, ever more seldom, and comes back without a restart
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

# when no image is on the disk, the problem asks whether their file system is mounted
has a A@0 missing=true; has b A@0 missing=true; start; watch problems=what
----
  problem: images of site: 2 of 2 paths are missing from /srv/site: the server downloads them again from its peers; if the file system is not mounted, stop the server, mount it and start the server again

# when some images are on the disk, the others are only counted, and it is over with the last of them
has a A@0 missing=true; has b A@0; has c A@0 missing=true; start; page /status/ problems.what
repeat 2: fail put_promise; problems // then it counts as never here
----
  /status/ problems.what=["2 of 3 paths are missing from /srv/site: the server downloads them again from its peers"]
  /status/ problems.about=["images of site"]
  /status/ problems.about=[]

# a client that asks for a missing image is not told that it is here, before it is
has a A@0 missing=true; start; watch Error=text read_index; send c1 GetIndexAt
----
  to c1: answer Error text="image not on the disk"
done put_promise load_index prepare_stage commit; send c1 GetIndexAt
----
  disk read_index A

# with all images there nothing is told, nor of a directory that is not served any more
has a A@0; start; problems; has a A@0 missing=true; start; config; problems
----
  /status/ problems.about=[] (2 times)

# a directory that a start could not write to is a problem until an image is stored there, or it is given up
begin; done recover adopt problems=["directory /srv/site: read_only" "directory /srv/site2: read_only"]
upload a A@0; problems; done put_promise load_index prepare_stage commit; problems
----
  /status/ problems.about=["start: directory /srv/site" "start: directory /srv/site2"]
  /status/ problems.about=["start: directory /srv/site2"]
begin site more; done recover adopt adopt problems=["directory /srv/more: read_only"]; problems; config site; problems
----
  /status/ problems.about=["start: directory /srv/more"]
  /status/ problems.about=[]

# images are read again when their directory is another one, and only then
has a A@0; start; watch scrub_shape put_promise problems; repeat 2: space identity="1:1"; wait 1s
----
  nothing
space identity="1:2"; wait 1s; done scrub_shape wrong="open_directory: ENOENT"
----
  after 1s: disk scrub_shape /site/a A
  disk put_promise /site/a A@0
  problem: damage of /site/a

# images are read again when their directory comes back while the server runs, from another place or the same
define back: has a A@0; start; config; config site root=$*; has a A@0; done adopt; wait 1s; open
back /srv/site; back /mnt/site
----
  open: scrub_shape /site/a A (2 times)
