// A peer without features stands for 0.6.12, which cannot cancel a download and does not check the blocks that it serves.
define server: start peers=1 $*; gossip n1 ConfigSync; always dial: done dial
define downloads: gossip n1 inProgress={/site/a={image=B mask=32768 source=false stalled=true}} $*
define replaced: has a A@20; server; downloads; wait 3s
define ended: replaced; watch GetBaseDir ReplaceDir=oldImage AppendDir; wait 10s; gossip n1 Complete image=B; wait 2s
define holes: always GetBlock: done GetBlock data=10
define fetching: server; upload a B@0; done put_promise load_index blocks=3; close c1; gossip n1 $*; done prepare_stage missing=all; holes

# an image that only 0.6.12 is downloading is reported as deleted, also by a server that never had it, until it is uploaded again
replaced; page /deleted/
----
  /deleted/ [[/site/a B]]
upload a B@30; done put_promise; page /deleted/
----
  /deleted/ []

# the report outlasts the usual five minutes while the peer keeps downloading, and ends five minutes later
replaced; repeat 7: wait 1min step=10s; downloads
page /deleted/; wait 6min step=10s; page /deleted/
----
  /deleted/ [[/site/a B]]
  /deleted/ []

# a peer that can cancel its downloads needs no report
has a A@20; server; downloads features=all; wait 3s; page /deleted/
----
  /deleted/ []

# our version is pushed once the download has ended, and again from a fresh listing if there is no response
ended; done GetBaseDir a=B@10; wait 15s
----
  after 1s: to n1: GetBaseDir /site
  to n1: ReplaceDir /site/a A oldImage=B
  after 10s: to n1: GetBaseDir /site

# a peer that has nothing at the path gets an append
ended; done GetBaseDir
----
  after 1s: to n1: GetBaseDir /site
  to n1: AppendDir /site/a A

# nothing is pushed over a newer version
ended; done GetBaseDir a=B@30; wait 20s
----
  after 1s: to n1: GetBaseDir /site

# a peer that does not give up a retained version gets its blocks after 150 seconds
define second: send c2 GetBlock hash=1 hint={path=/site/a file=/file offset=32768}
server keepVersions=2; upload a B@10; done put_promise load_index blocks=2; done prepare_stage commit; put a A@20
connect c2 from=n1; watch read_block=stage Error; every 1s: downloads
wait 140s; second
----
  to c2: answer Error
wait 15s; second
----
  disk read_block /site/a stage=stage-A

# wrong blocks from a peer that is still downloading do not bar it
fetching inProgress={/site/a={image=B mask=32768 source=true stalled=false}}; wait 10s step=250ms; count log:block_refused
always GetBlock: done GetBlock
watch write_block; gossip n1 Complete image=B
----
  log:block_refused: 0 so far
  disk write_block /site/a B (3 times)

# three wrong blocks from a peer that claims the whole image bar it
fetching complete={/site/a=B}; wait 20s step=250ms; count log:block_refused
----
  log:block_refused: 3 so far
