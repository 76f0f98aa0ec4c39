// Tests auto-clean: the removal of expired images, and the tombstones that reject their old signatures afterwards.
define cleans: start peers=0 autoClean=true keepMin=1 keepRecentMs=1d $*; watch remove GetBaseDir=listing answer
define old: has a A@-100h; has b B@-90h; has c C@-1h; cleans $*
define six: repeat 6: has v% I%@-10%h
define removes: always remove: done remove
define listing: send c1 GetBaseDir
define problems: page /status/ problems.about

# hides an expired image in the first retention pass, and removes it in the second
old; removes; listing; wait 11s; listing
----
  to c1: answer GetBaseDir listing=[[a A@-100h] [b B@-90h] [c C@-1h]]
  to c1: answer GetBaseDir listing=[[c C@-1h]]
wait 11s; listing; wait 1min
----
  after 9s: disk remove /site/a
  after 9s: disk remove /site/b
  to c1: answer GetBaseDir listing=[[c C@-1h]]

# keeps every image in a directory without auto-clean
old autoClean=false; wait 1min
----
  nothing

# computes an image's age from its oldest signature, even after it is signed again
has a A@-100h again=@-1h; has b B@-1h; has c C@-2h; cleans; removes; wait 30s
----
  after 20s: disk remove /site/a
has a A@-100h; has b B@-1h; cleans; removes; upload a A@0; done put_state; wait 30s
----
  to c1: accepted /site/a A
  after 20s: disk remove /site/a

# rejects the old signature of a removed image, but accepts a newer one
old; removes; watch answer; wait 30s; upload a A@-100h; upload a A@0; done put_promise
----
  to c1: refused /site/a A already_removed
  to c1: accepted /site/a A

# enforces a tombstone that was found on disk at start-up
has a null floor=A@0{removing=false}; cleans; upload a A@0
----
  to c1: refused /site/a A already_removed

# still enforces the tombstone for other images when an older image has reappeared on disk
has a A@-100h floor=Z@0{removing=false}; has b B@-100h; cleans; watch answer problems=what
upload a C@-50h
----
  problem: start: /site/a: a version older than the removed one has reappeared on the disk: deploy it again to keep it, or delete it
  to c1: refused /site/a C already_removed
upload a A@-50h; done put_state // The reappeared image itself may be signed again.
watch answer; upload a C@1; done put_promise; upload b C@-50h; done put_promise // Path b has no tombstone.
----
  to c1: accepted /site/a A
  to c1: accepted /site/a C
  to c1: accepted /site/b C

# reports a removed image that has reappeared until another image replaces it
has a A@-1h floor=A@-1h{removing=false}; cleans; watch problems=what
upload a C@0; done put_promise load_index prepare_stage
----
  problem: start: /site/a: a removed version has reappeared on the disk: deploy it again to keep it, or delete it
done commit
----
  problem over: start: /site/a

# clears the problem about a reappeared image only when it gets a signature newer than the tombstone
has a B@-3h floor=A@-1h{removing=false}; cleans
upload a B@-2h; done put_state; problems; upload a B@0; done put_state; problems
----
  to c1: accepted /site/a B
  /status/ problems.about=["start: /site/a"]
  to c1: accepted /site/a B
  /status/ problems.about=[]

# clears the problem about a reappeared image when its directory is no longer served
has a A@-1h floor=A@-1h{removing=false}; cleans; problems; config; problems
----
  /status/ problems.about=["start: /site/a"]
  /status/ problems.about=[]

# defers an upload that arrives during a removal, then treats the path as empty
old; watch; wait 1min until=remove; watch put_state put_promise; upload a A@0
----
  nothing
done remove
----
  disk put_promise /site/a A@0

# reports and retries a failed removal, and clears the problem when it succeeds
old; watch remove=stage delete_old=stage problems; wait 1min until=remove
fail remove read_only; wait 4s
----
  after 20s: disk remove /site/a stage=stage-A
  after 20s: disk remove /site/b stage=stage-B
  problem: removal of /site/a
watch remove problems; removes; wait 30s
----
  after 16s: disk remove /site/a
  after 16s: problem over: removal of /site/a

# starts the next queued removal when an earlier one fails
six; has z Z@-1h; cleans; watch; wait 1min until=remove; open remove; fail remove read_only; open remove
----
  open: remove /site/v1, remove /site/v2, remove /site/v3, remove /site/v4
  open: remove /site/v2, remove /site/v3, remove /site/v4, remove /site/v5

# removes nothing while the keep list is unreadable, then removes only unlisted images
old keepListFile=/etc/keep; removes; wait 1min; problems
----
  /status/ problems.about=["keep list of site"]
keeplist /site/a; wait 30s; problems; keeplist unread=true; wait 1min
----
  after 20s: disk remove /site/b
  /status/ problems.about=[]

# keeps an image that is listed between two passes, and readmits exactly the removed version if it is listed later
old keepListFile=/etc/keep; removes; keeplist; wait 11s; keeplist /site/a; wait 30s; listing
----
  after 9s: disk remove /site/b
  to c1: answer GetBaseDir listing=[[a A@-100h] [c C@-1h]]
keeplist /site/a /site/b; upload b A@-91h; upload b B@-90h; done put_promise
----
  to c1: refused /site/b A already_removed
  to c1: accepted /site/b B

# protects a briefly listed image for two more minutes, then waits for two retention passes
old keepListFile=/etc/keep; removes; keeplist none; wait 11s; keeplist a; keeplist none; wait 142s
----
  after 9s: disk remove /site/b
  after 139s: disk remove /site/a

# cancels a queued removal when its image is briefly named in the keep list
six; cleans keepListFile=/etc/keep; keeplist; watch; wait 1min until=remove; open remove
keeplist v6; keeplist; watch remove; removes; wait 8s
----
  open: remove /site/v2, remove /site/v3, remove /site/v4, remove /site/v5

# does not count an image that is still downloading towards the retention limits
has a A@-100h; has b null promised=B@-1h{mode=append}; cleans; wait 1min
----
  nothing

# accepts an offer when only an unfinished download would otherwise exceed the retention limit
has c null promised=C@0{mode=append}; cleans keepMax=1 peers=1; watch verify; lists n1 b=B@-2h
----
  verify
has c C@0; cleans keepMax=1 peers=1; watch verify; lists n1 b=B@-2h
----
  nothing

# cancels queued removals when the wall clock jumps
six; cleans; watch; wait 1min until=remove; open remove
clock 1000h; skip 10s; watch remove; removes
----
  open: remove /site/v2, remove /site/v3, remove /site/v4, remove /site/v5

# pauses auto-clean for a while after the wall clock jumps
has a A@-2h; has b B@-1h; cleans; wait 25s; clock 1000h; wait 5min; problems
----
  /status/ problems.about=[clock]
clock -1000h; wait 1300s; problems
----
  /status/ problems.about=[]
