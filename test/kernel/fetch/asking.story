// Which servers a download asks, and which are told of it: no server is asked in vain where one can say what it has.
define alone: start peers=4; repeat 4: gossip n% ConfigSync
define downloading: alone; upload a A@0; done put_promise; close c1; done load_index blocks=$*
define lacks: done prepare_stage missing=all
define begins: gossip n3 Downloading image=A mask=$*

# a few blocks that no server is known to have are asked of one, and of another a while later
downloading 3; watch dial; lacks; skip 1ms; skip 250ms
----
  dial n3
  after 250ms: dial n2

# many blocks are asked of all servers, because each may have some
downloading 200; watch dial; lacks
----
  dial n2
  dial n4
  dial n1
  dial n3

# a peer whose config list never comes is asked like others, and no client is told to count on it
define asks: watch answer=hosts dial; upload a A@0; done put_promise; close c1; gossip n1 Complete image=A; fail load_index index_missing
start peers=1; gossip n1; asks
----
  to c1: accepted /site/a A hosts={}
  dial n1
start peers=1; gossip n1 ConfigSync; asks
----
  to c1: accepted /site/a A hosts={n1=n1}
  dial n1
start peers=1; gossip n1 ConfigSync paths=[/other]; asks
----
  to c1: accepted /site/a A hosts={}

# a peer that says that it has the blocks is asked for all at once, over one connection
downloading 3; watch dial GetBlock; lacks
----
  dial n3
gossip n4 Complete image=A; always dial: done dial
----
  dial n4
  to n3: GetBlock
  to n4: GetBlock (2 times)

# a peer that begins with nothing is told at once that the image is here, and no other peer is
has a A@0; start peers=4; watch Complete Downloading; begins 0
----
  to n3: Complete /site/a A
begins 32769
----
  nothing
gossip n3 inProgress={/site/a={image=A mask=32768 source=false stalled=false}} // the answer may have been lost
----
  to n3: Complete /site/a A

# a server that has all blocks says so before the image is at its name; one that has a part leaves it to the rounds
downloading 3; watch Complete Downloading=mask; begins 0
----
  nothing
done prepare_stage
----
  to n3: Downloading /site/a A mask=65535
  to n1: Downloading /site/a A mask=65535
  to n4: Downloading /site/a A mask=65535
  to n2: Downloading /site/a A mask=65535
begins 0
----
  to n3: Downloading /site/a A mask=65535

# the end of a download is told once to each peer
downloading 3; done prepare_stage; gossip n1 watching=[/site/a]; watch Complete; done commit
----
  to n1: Complete /site/a A
  to n3: Complete /site/a A
  to n4: Complete /site/a A
  to n2: Complete /site/a A
