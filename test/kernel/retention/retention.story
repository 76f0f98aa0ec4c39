// Which images auto-clean removes, and what may come back afterwards.
define cleans: start peers=0 autoClean=true keepMin=1 keepRecentMs=1d $*; watch remove GetBaseDir=listing answer
define old: has a A@-100h; has b B@-90h; has c C@-1h; cleans $*
define six: repeat 6: has v% I%@-10%h
define removes: always remove: done remove
define listing: send c1 GetBaseDir
define problems: page /status/ problems.about

# an image that is too old is hidden at the first look and removed at the second
old; removes; listing; wait 11s; listing
----
  to c1: answer GetBaseDir listing=[[a A@-100h] [b B@-90h] [c C@-1h]]
  to c1: answer GetBaseDir listing=[[c C@-1h]]
wait 11s; listing; wait 1min
----
  after 9s: disk remove /site/a
  after 9s: disk remove /site/b
  to c1: answer GetBaseDir listing=[[c C@-1h]]

# a directory without auto-clean keeps everything
old autoClean=false; wait 1min
----
  nothing

# the oldest signature counts, also after the image was signed again
has a A@-100h again=@-1h; has b B@-1h; has c C@-2h; cleans; removes; wait 30s
----
  after 20s: disk remove /site/a
has a A@-100h; has b B@-1h; cleans; removes; upload a A@0; done put_state; wait 30s
----
  to c1: accepted /site/a A
  after 20s: disk remove /site/a

# a removed image does not come back by its old signature; a newer one counts
old; removes; watch answer; wait 30s; upload a A@-100h; upload a A@0; done put_promise
----
  to c1: refused /site/a A already_removed
  to c1: accepted /site/a A

# a floor that was found on disk counts as well
has a null floor=A@0{removing=false}; cleans; upload a A@0
----
  to c1: refused /site/a A already_removed

# where an image older than the removed one is here again, no other older one is taken
has a A@-100h floor=Z@0{removing=false}; has b B@-100h; cleans; watch answer problems=what
upload a C@-50h
----
  problem: start: /site/a: a version older than the removed one has reappeared on the disk: deploy it again to keep it, or delete it
  to c1: refused /site/a C already_removed
upload a A@-50h; done put_state // the image that is here may be signed again
watch answer; upload a C@1; done put_promise; upload b C@-50h; done put_promise // b has no floor
----
  to c1: accepted /site/a A
  to c1: accepted /site/a C
  to c1: accepted /site/b C

# a removed image that has reappeared is told, until another image takes its place
has a A@-1h floor=A@-1h{removing=false}; cleans; watch problems=what
upload a C@0; done put_promise load_index prepare_stage
----
  problem: start: /site/a: a removed version has reappeared on the disk: deploy it again to keep it, or delete it
done commit
----
  problem over: start: /site/a

# a reappeared image is no problem once it is signed anew; a signature that is as old does not count
has a B@-3h floor=A@-1h{removing=false}; cleans
upload a B@-2h; done put_state; problems; upload a B@0; done put_state; problems
----
  to c1: accepted /site/a B
  /status/ problems.about=["start: /site/a"]
  to c1: accepted /site/a B
  /status/ problems.about=[]

# a reappeared image is no problem when its directory goes
has a A@-1h floor=A@-1h{removing=false}; cleans; problems; config; problems
----
  /status/ problems.about=["start: /site/a"]
  /status/ problems.about=[]

# an upload that comes during a removal waits for its end, and is then judged by the disk as it is
old; watch; wait 1min until=remove; watch put_state put_promise; upload a A@0
----
  nothing
done remove
----
  disk put_promise /site/a A@0

# a removal that the disk refuses is told, tried again, and told no more when it was done
old; watch remove=stage delete_old=stage problems; wait 1min until=remove
fail remove read_only; wait 4s // the tree may have the name of that stage already
----
  after 20s: disk remove /site/a stage=stage-A
  after 20s: disk remove /site/b stage=stage-B
  problem: removal of /site/a
  after 2s: disk delete_old /site/a stage=stage-A
watch remove problems; done delete_old; removes; wait 30s
----
  after 16s: disk remove /site/a
  after 16s: problem over: removal of /site/a

# a removal that the disk refuses keeps none of those that wait behind it
six; has z Z@-1h; cleans; watch; wait 1min until=remove; open remove; fail remove read_only; open remove
----
  open: remove /site/v1, remove /site/v2, remove /site/v3, remove /site/v4
  open: remove /site/v2, remove /site/v3, remove /site/v4, remove /site/v5

# nothing goes while the keep list cannot be read; then all but the images that it names
old keepListFile=/etc/keep; removes; wait 1min; problems
----
  /status/ problems.about=["keep list of site"]
keeplist /site/a; wait 30s; problems; keeplist unread=true; wait 1min
----
  after 20s: disk remove /site/b
  /status/ problems.about=[]

# a name that is listed between the looks stays; one that is listed later lifts exactly its floor
old keepListFile=/etc/keep; removes; keeplist; wait 11s; keeplist /site/a; wait 30s; listing
----
  after 9s: disk remove /site/b
  to c1: answer GetBaseDir listing=[[a A@-100h] [c C@-1h]]
keeplist /site/a /site/b; upload b A@-91h; upload b B@-90h; done put_promise
----
  to c1: refused /site/b A already_removed
  to c1: accepted /site/b B

# an image that was listed for a moment stays two minutes more, and is judged twice after that
old keepListFile=/etc/keep; removes; keeplist none; wait 11s; keeplist a; keeplist none; wait 142s
----
  after 9s: disk remove /site/b
  after 139s: disk remove /site/a

# an image that was listed for a moment while its removal waited for its turn is judged twice more
six; cleans keepListFile=/etc/keep; keeplist; watch; wait 1min until=remove; open remove
keeplist v6; keeplist; watch remove; removes; wait 8s
----
  open: remove /site/v2, remove /site/v3, remove /site/v4, remove /site/v5

# an image that is on its way takes no other one's place
has a A@-100h; has b null promised=B@-1h{mode=append}; cleans; wait 1min
----
  nothing

# an image that is on its way, perhaps from no server, keeps out no other one that is offered
has c null promised=C@0{mode=append}; cleans keepMax=1 peers=1; watch verify; lists n1 b=B@-2h
----
  verify
has c C@0; cleans keepMax=1 peers=1; watch verify; lists n1 b=B@-2h
----
  nothing

# after a step of the wall clock nothing is removed that waited for its turn
six; cleans; watch; wait 1min until=remove; open remove
clock 1000h; skip 10s; watch remove; removes
----
  open: remove /site/v2, remove /site/v3, remove /site/v4, remove /site/v5

# after a step of the wall clock nothing is removed for a while
has a A@-2h; has b B@-1h; cleans; wait 25s; clock 1000h; wait 5min; problems
----
  /status/ problems.about=[clock]
clock -1000h; wait 1300s; problems
----
  /status/ problems.about=[]
