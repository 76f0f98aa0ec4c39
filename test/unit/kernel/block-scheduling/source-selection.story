// Source selection: which peers a download requests blocks from, and which peers it notifies of its progress.
// Peers announce the blocks that they have, so that a download avoids requests that would fail.
define alone: start peers=4; repeat 4: gossip n% ConfigSync
define downloading: alone; upload a A@0; done put_promise; close c1; done load_index blocks=$*
define needs: done prepare_stage missing=all
define begins: gossip n3 Downloading image=A mask=$*

# probes peers one at a time when a few blocks have no known source
downloading 3; watch dial; needs; skip 1ms; skip 250ms
----
  dial n3
  after 250ms: dial n2

# probes all peers at once when many blocks have no known source
downloading 200; watch dial; needs
----
  dial n2
  dial n4
  dial n1
  dial n3

# downloads from a peer whose ConfigSync never arrives, but omits it from the hosts sent to the client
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

# requests the remaining blocks over one connection as soon as a peer announces the complete image
downloading 3; watch dial GetBlock; needs
----
  dial n3
gossip n4 Complete image=A; always dial: done dial
----
  dial n4
  to n3: GetBlock
  to n4: GetBlock (2 times)

# immediately announces a complete image to a peer that starts with no blocks, and to no other peer
has a A@0; start peers=4; watch Complete Downloading; begins 0
----
  to n3: Complete /site/a A
begins 32769
----
  nothing
gossip n3 inProgress={/site/a={image=A mask=32768 source=false stalled=false}} // The first reply may have been lost.
----
  to n3: Complete /site/a A

# announces its blocks immediately once it has them all, but leaves partial progress to the gossip rounds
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

# notifies each peer exactly once when a download completes
downloading 3; done prepare_stage; gossip n1 watching=[/site/a]; watch Complete; done commit
----
  to n1: Complete /site/a A
  to n3: Complete /site/a A
  to n4: Complete /site/a A
  to n2: Complete /site/a A
