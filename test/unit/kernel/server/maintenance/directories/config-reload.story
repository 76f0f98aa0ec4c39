// Configuration reload: how adding, removing or changing a directory affects the uploads, downloads and removals in
// progress.
define downloading: start; upload a B@1; done put_promise
define one: $* autoClean=true keepMin=1 keepMax=1 keepRecentMs=1
define two: has a A@-9s; has b B@-1s

# serves a newly configured directory as soon as it has been scanned
start; watch adopt=root answer verify; config other site; upload /other/a B@1
----
  disk adopt other root=/srv/other
  to c1: refused /other/a B no_config
has /other/a A@0; done adopt; page /base-dirs/ keys; page /configs/ keys other.num_levels; upload /other/a B@1
----
  /base-dirs/ keys=[/other]
  /configs/ keys=[other site] other.num_levels=1
  verify

# aborts downloads, notifies clients and rejects requests when a directory is removed from the configuration
has b A@0; downloading; watch receipts abort Error=text BaseDirs Reconcile Downloading Complete ConfigSync
config; page /status/ downloads; page /base-dirs/; send c1 GetBaseDir
done load_index; open // This disk result arrives after the reload.
----
  disk abort /site/a
  to c1: AbortedImage /site/a B no_config
  /status/ downloads=0
  /base-dirs/ {}
  to c1: answer Error text="No such config"
  open: abort /site/a

# waits for a running commit, and deletes nothing, when its directory is removed and added again
downloading; done load_index prepare_stage; watch disk; config; config site
----
  nothing
done commit; has a B@1; done adopt; page /list-dir/site a.image
----
  disk adopt site
  /list-dir/site a.image=B

# rejects an upload and deletes its upload record when the directory is removed during the write
start; upload a B@0; upload a B@1 verify=false; config; watch answer disk; done put_promise verify
----
  disk abort /site/a
  to c1: refused /site/a B no_config (2 times)

# applies the new configuration to uploads that are queued or being verified
start; upload a A@0; upload a B@1; upload b B@1 verify=false; config site appendOnly=true; watch answer
done put_promise verify; page /status/ downloads
----
  to c1: accepted /site/a A
  to c1: refused /site/a B dir_is_append_only
  to c1: refused /site/b B dir_is_append_only
  /status/ downloads=1

# aborts downloads and scans the new location when a directory is moved
has a A@0; downloading; config site root=/mnt/site; open; watch adopt=root
----
  open: load_index B, abort /site/a
fail load_index index_missing; done abort adopt; page /list-dir/site
----
  disk adopt site root=/mnt/site
  /list-dir/site null

# does not let an earlier failed cleanup abort a download that resumes when its directory is added again
define back: has a null promised=B@1{stage=stage-B}; done adopt; wait 5s; open; page /status/ problems
downloading; done load_index; config; fail abort; config; config site; done prepare_stage; back
----
  open: load_index B
  /status/ problems=[]
downloading; done load_index; fail prepare_stage index_conflict; fail abort; config; config site; back
----
  open: load_index B
  /status/ problems=[]

# reports a directory that cannot be served, and retries it on the next reload
start; config other site; watch problems=what adopt; fail adopt exchange_unsupported "/srv/other: no"; wait 1s
----
  problem: directory other: cannot serve /srv/other: exchange_unsupported: /srv/other: no
config other site; done adopt; page /configs/ keys
----
  disk adopt other
  problem over: directory other
  /configs/ keys=[other site]

# retries a directory that cannot be served with backoff, and keeps the problem until a scan succeeds
start; config other site; watch problems adopt
repeat 3: fail adopt; wait 1min until=adopt
done adopt; page /configs/ keys
----
  problem: directory other
  after 8s: disk adopt other (2 times)
  after 16s: disk adopt other
  problem over: directory other
  /configs/ keys=[other site]

# rescans a partly read directory while another one cannot be served
begin; done recover adopt unread=true; repeat 4: wait 5s step=100ms until=adopt; done adopt unread=true
wait 4s; config other site; fail adopt; watch adopt
repeat 2: wait 1min until=adopt; done adopt
page /configs/ keys
----
  after 4s: disk adopt site
  after 4s: disk adopt other
  /configs/ keys=[other site]

# does not serve a directory that is removed from the configuration during its scan
start; config other site; config site; has /other/a A@0; done adopt; page /configs/ keys; page /base-dirs/
----
  /configs/ keys=[site]
  /base-dirs/ {}

# scans the new location of a directory that is moved during its scan
start; config other site; config other site root=/mnt/other; watch adopt=root
has /other/a A@0; done adopt adopt; page /configs/ keys; page /base-dirs/
----
  disk adopt other root=/mnt/other
  /configs/ keys=[other site]
  /base-dirs/ {}

# lists all images again when auto-clean is disabled, and resumes removals when it is enabled
two; one start; watch GetBaseDir=listing remove; wait 12s; send c1 GetBaseDir
----
  to c1: answer GetBaseDir listing=[[b B@-1s]]
config site; wait 25s; send c1 GetBaseDir
----
  to c1: answer GetBaseDir listing=[[a A@-9s] [b B@-1s]]
one config site; wait 25s
----
  after 13s: disk remove /site/a

# re-evaluates queued removals against the new retention rules
repeat 7: has v% I%@-900%
one start; wait 25s; open; config site; fail remove; wait 1s; open
----
  open: remove /site/v2, remove /site/v3, remove /site/v4, remove /site/v5
  open: remove /site/v3, remove /site/v4, remove /site/v5

# removes nothing until a newly configured keep list has been read
two; one start keepListFile=/before; keeplist /site/a; watch remove problems
one config site keepListFile=/keep; wait 25s
----
  after 10s: problem: keep list of site
keeplist; wait 25s
----
  problem over: keep list of site
  after 15s: disk remove /site/a

# applies a keep list that is configured during start-up once start-up has finished
define during: one begin keepListFile=/before; one config site $*; keeplist; two; done recover adopt; watch remove problems
during keepListFile=/keep; wait 25s
----
  after 20s: disk remove /site/a
during keepListFile=/before root=/mnt/site; two; done adopt; wait 25s
----
  after 20s: disk remove /site/a
