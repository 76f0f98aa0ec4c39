// A removal that a disk error interrupts is irreversible: the server retries until it completes, and never treats the
// remaining tree as an image.
define cleaned: start $* autoClean=true keepMin=0 keepMax=0 keepRecentMs=0
define removing: cleaned; put a A@0; wait 1min until=remove
define stuck: fail remove removal_begun "io (unlink: EIO)"
define again: fail recover_path io "unlink: EIO"
define problems: page /status/ problems.about

# retries an interrupted removal with exponential backoff, and reports a problem until it completes
removing; watch recover_path problems=what; stuck; wait 1s
repeat 7: again; wait 2min until=recover_path
done recover_path; watch answer; upload a A@0
----
  problem: removal of /site/a: the path is still being deleted (removal_begun: io (unlink: EIO)); the server retries until the deletion completes
  after 1s: disk recover_path /site/a
  problem: removal of /site/a: the disk reported an I/O error (io: unlink: EIO); check the kernel log (dmesg): the disk may be failing
  after 2s: disk recover_path /site/a
  after 4s: disk recover_path /site/a
  after 8s: disk recover_path /site/a
  after 16s: disk recover_path /site/a
  after 32s: disk recover_path /site/a
  after 1min: disk recover_path /site/a (2 times)
  problem over: removal of /site/a
  to c1: refused /site/a A already_removed

# keeps cleaning other directories when all removals in one directory are stuck
repeat 6: has /other/% I%@0
has a G@0; cleaned other site; watch problems
always remove: stuck
always recover_path: again
wait 1min
----
  after 20s: problem: removal of /other/1
  after 20s: problem: removal of /other/2
  after 20s: problem: removal of /other/3
  after 20s: problem: removal of /other/4
  after 20s: problem: removal of /other/5
  after 20s: problem: removal of /other/6
  after 20s: problem: removal of /site/a

# defers an upload to the same path until the removal completes
removing; stuck; watch put_promise
upload a B@1min; wait 1min until=recover_path
----
  nothing
done recover_path
----
  disk put_promise /site/a B@1min

# accepts uploads to other paths when repeated uploads queue up behind a stuck removal
cleaned pendingUploadsMax=100; put a A@0; wait 1min until=remove; stuck; watch put_promise
repeat 100: upload a B@% by=c2
upload b C@0 by=c3
----
  disk put_promise /site/b C@0

# does not announce an image that is being removed to a peer that watches its path
define asks: watch Complete BaseDirs=complete; gossip n1 watching=[/site/a]; wait 1s; watch
has a A@-1000d; cleaned peers=1; asks
----
  to n1: Complete /site/a A
  after 1s: to n1: BaseDirs complete={/site/a=A}
wait 1min until=remove; asks
----
  after 1s: to n1: BaseDirs complete={}

# does not retry immediately when a removal fails before the tree was renamed
removing; fail remove io; watch remove; wait 9s
----
  nothing

# clears a removal problem when the image is to be kept after all or is no longer served
removing; fail remove not_permitted; wait 5s; problems; config site; wait 1s; problems
----
  /status/ problems.about=["removal of /site/a"]
  /status/ problems.about=[]
removing; wait 5s; config; fail remove not_permitted; wait 1s; problems
----
  /status/ problems.about=[]

# stops retrying a removal when its directory is removed from the configuration
removing; stuck; config; watch recover_path; wait 9s
----
  nothing

# completes a removal that was interrupted by a restart, and omits the image from listings meanwhile
has a A@0 floor=A@0{removing=true}; cleaned; watch recover_path GetBaseDir=listing
send c1 GetBaseDir; wait 1s; again; wait 2s; done recover_path; page /status/ images problems
----
  to c1: answer GetBaseDir listing=[]
  after 1s: disk recover_path /site/a
  after 2s: disk recover_path /site/a
  /status/ images=0 problems=[]

# keeps an image that was signed again after its tombstone was written
has a A@1 floor=A@0{removing=true}; cleaned; watch recover_path GetBaseDir=listing
wait 1s; send c1 GetBaseDir
----
  to c1: answer GetBaseDir listing=[[a A@1]]

# does not confirm a version whose removal was interrupted
removing; stuck; page /confirmation/site/a/ image
----
  /confirmation/site/a/ image=null
