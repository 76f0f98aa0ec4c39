// A removal that the disk has stopped half way: it is decided, so that it ends, and nothing is judged by the rest of the tree.
define cleaned: start $* autoClean=true keepMin=0 keepMax=0 keepRecentMs=0
define removing: cleaned; put a A@0; wait 1min until=remove
define stuck: fail remove removal_begun "io (unlink: EIO)"
define problems: page /status/ problems.about

# a removal is tried until the tree is gone, each time later, and told meanwhile
removing; watch remove problems=what
repeat 8: stuck; wait 2min until=remove
done remove; watch answer; upload a A@0
----
  problem: removal of /site/a: the path is still being deleted (removal_begun: io (unlink: EIO)); the server retries until the deletion completes
  after 1s: disk remove /site/a
  after 2s: disk remove /site/a
  after 4s: disk remove /site/a
  after 8s: disk remove /site/a
  after 16s: disk remove /site/a
  after 32s: disk remove /site/a
  after 1min: disk remove /site/a (2 times)
  problem over: removal of /site/a
  to c1: refused /site/a A already_removed

# one disk that ends no removal keeps no other directory from being cleaned
repeat 6: has /other/% I%@0
has a G@0; cleaned other site; watch problems
always remove: stuck
wait 1min
----
  after 20s: problem: removal of /other/1
  after 20s: problem: removal of /other/2
  after 20s: problem: removal of /other/3
  after 20s: problem: removal of /other/4
  after 20s: problem: removal of /other/5
  after 20s: problem: removal of /other/6
  after 20s: problem: removal of /site/a

# another image of its path waits for the end, and is taken then
removing; stuck; watch put_promise
upload a B@1min; wait 1min until=remove
----
  nothing
done remove
----
  disk put_promise /site/a B@1min

# clients that come again and again for its path leave room for others
cleaned pendingUploadsMax=100; put a A@0; wait 1min until=remove; stuck; watch put_promise
repeat 100: upload a B@% by=c2
upload b C@0 by=c3
----
  disk put_promise /site/b C@0

# a peer that waits for the path is told nothing of an image on its way out
define asks: watch Complete BaseDirs=complete; gossip n1 watching=[/site/a]; wait 1s; watch
has a A@-1000d; cleaned peers=1; asks
----
  to n1: Complete /site/a A
  after 1s: to n1: BaseDirs complete={/site/a=A}
wait 1min until=remove; asks
----
  after 1s: to n1: BaseDirs complete={}

# an image that is still at its name is judged again
removing; fail remove io; watch remove; wait 9s
----
  nothing

# an image that stays in the end, or is not served any more, is no problem
removing; fail remove not_permitted; wait 5s; problems; config site; wait 1s; problems
----
  /status/ problems.about=["removal of /site/a"]
  /status/ problems.about=[]
removing; wait 5s; config; fail remove not_permitted; wait 1s; problems
----
  /status/ problems.about=[]

# a removal goes with its directory, and is left to the start that serves that next
removing; stuck; config; watch remove; wait 9s
----
  nothing

# a removal that a start has found decided is ended by the server, and the image is not listed meanwhile
has a A@0 floor=A@0{removing=true}; cleaned; watch remove GetBaseDir=listing
send c1 GetBaseDir; wait 1s; stuck; wait 1s; done remove; page /status/ images problems
----
  to c1: answer GetBaseDir listing=[]
  after 1s: disk remove /site/a (2 times)
  /status/ images=0 problems=[]

# an image that was signed again after its removal was decided stays
has a A@1 floor=A@0{removing=true}; cleaned; watch remove GetBaseDir=listing
wait 1s; send c1 GetBaseDir
----
  to c1: answer GetBaseDir listing=[[a A@1]]
