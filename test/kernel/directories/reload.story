// A configuration that changes while a server runs: what begins, what ends, and what goes on.
define downloading: start; upload a B@1; done put_promise
define one: $* autoClean=true keepMin=1 keepMax=1 keepRecentMs=1
define two: has a A@-9s; has b B@-1s

# a directory that is added is served as soon as the disk has said what is there
start; watch adopt=root answer verify; config other site; upload /other/a B@1
----
  disk adopt other root=/srv/other
  to c1: refused /other/a B no_config
has /other/a A@0; done adopt; page /base-dirs/ keys; page /configs/ keys other.num_levels; upload /other/a B@1
----
  /base-dirs/ keys=[/other]
  /configs/ keys=[other site] other.num_levels=1
  verify

# a directory that is removed ends its downloads, tells their clients, and is asked for no more
has b A@0; downloading; watch receipts abort Error=text BaseDirs Reconcile Downloading Complete ConfigSync
config; page /status/ downloads; page /base-dirs/; send c1 GetBaseDir
done load_index; open // that answer comes late
----
  disk abort /site/a
  to c1: AbortedImage /site/a B no_config
  /status/ downloads=0
  /base-dirs/ {}
  to c1: answer Error text="No such config"
  open: abort /site/a

# of a commit that runs the disk decides: nothing is deleted under it, and it is waited for
downloading; done load_index prepare_stage; watch disk; config; config site
----
  nothing
done commit; has a B@1; done adopt; page /list-dir/site a.image
----
  disk adopt site
  /list-dir/site a.image=B

# an upload whose promise is being written is refused, and the promise is taken back
start; upload a B@0; upload a B@1 verify=false; config; watch answer disk; done put_promise verify
----
  disk abort /site/a
  to c1: refused /site/a B no_config (2 times)

# an upload that is being verified or waits for its turn meets the new rules
start; upload a A@0; upload a B@1; upload b B@1 verify=false; config site appendOnly=true; watch answer
done put_promise verify; page /status/ downloads
----
  to c1: accepted /site/a A
  to c1: refused /site/a B dir_is_append_only
  to c1: refused /site/b B dir_is_append_only
  /status/ downloads=1

# a directory at another place goes, its downloads end, and it comes again from there
has a A@0; downloading; config site root=/mnt/site; open; watch adopt=root
----
  open: load_index B, abort /site/a
fail load_index index_missing; done abort adopt; page /list-dir/site
----
  disk adopt site root=/mnt/site
  /list-dir/site null

# a download that comes back with its directory is not ended by a cleanup that has failed before
define back: has a null promised=B@1{stage=stage-B}; done adopt; wait 5s; open; page /status/ problems
downloading; done load_index; config; fail abort; config; config site; done prepare_stage; back
----
  open: load_index B
  /status/ problems=[]
downloading; done load_index; fail prepare_stage index_conflict; fail abort; config; config site; back
----
  open: load_index B
  /status/ problems=[]

# a directory that the disk does not let the server serve is a problem, and is tried again when the operator says so
start; config other site; watch problems=what adopt; fail adopt exchange_unsupported "/srv/other: no"; wait 1s
----
  problem: directory other: cannot serve /srv/other: exchange_unsupported: /srv/other: no
config other site; done adopt; page /configs/ keys
----
  disk adopt other
  problem over: directory other
  /configs/ keys=[other site]

# a directory that goes while it is being looked at is not served
start; config other site; config site; has /other/a A@0; done adopt; page /configs/ keys; page /base-dirs/
----
  /configs/ keys=[site]
  /base-dirs/ {}

# a directory that moves while it is being looked at is looked at where it is
start; config other site; config other site root=/mnt/other; watch adopt=root
has /other/a A@0; done adopt adopt; page /configs/ keys; page /base-dirs/
----
  disk adopt other root=/mnt/other
  /configs/ keys=[other site]
  /base-dirs/ {}

# rules of cleaning count from the next look: a directory that is cleaned no more shows all it has
two; one start; watch GetBaseDir=listing remove; wait 12s; send c1 GetBaseDir
----
  to c1: answer GetBaseDir listing=[[b B@-1s]]
config site; wait 25s; send c1 GetBaseDir
----
  to c1: answer GetBaseDir listing=[[a A@-9s] [b B@-1s]]
one config site; wait 25s
----
  after 13s: disk remove /site/a

# removals that wait are judged again by the new rules
repeat 7: has v% I%@-900%
one start; wait 25s; open; config site; fail remove; wait 1s; open
----
  open: remove /site/v2, remove /site/v3, remove /site/v4, remove /site/v5
  open: remove /site/v3, remove /site/v4, remove /site/v5

# a new keep list protects before it is read: until then nothing is removed
two; one start keepListFile=/before; keeplist /site/a; watch remove problems
one config site keepListFile=/keep; wait 25s
----
  after 10s: problem: keep list of site
keeplist; wait 25s
----
  problem over: keep list of site
  after 15s: disk remove /site/a

# a new keep list that is told during a start counts after it
define during: one begin keepListFile=/before; one config site $*; keeplist; two; done recover adopt; watch remove problems
during keepListFile=/keep; wait 25s
----
  after 20s: disk remove /site/a
during keepListFile=/before root=/mnt/site; two; done adopt; wait 25s
----
  after 20s: disk remove /site/a
