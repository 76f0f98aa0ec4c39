// Compatibility with 0.6.12 peers, which cannot cancel a download and do not verify the blocks that they serve.
// In these tests, a peer that announces no features stands for 0.6.12.
define server: start peers=1 $*; gossip n1 ConfigSync; always dial: done dial
define downloads: gossip n1 inProgress={/site/a={image=B mask=32768 source=false stalled=true}} $*
define replaced: has a A@20; server; downloads; wait 3s
define ended: replaced; watch GetBaseDir ReplaceDir=oldImage AppendDir; wait 10s; gossip n1 Complete image=B; wait 2s
define holes: always GetBlock: done GetBlock data=10
define fetching: server; upload a B@0; done put_promise load_index blocks=3; close c1; gossip n1 $*; done prepare_stage missing=all; holes

# reports an image as deleted while only a 0.6.12 peer is downloading it, until it is uploaded again
replaced; page /deleted/
----
  /deleted/ [[/site/a B]]
upload a B@30; done put_promise; page /deleted/
----
  /deleted/ []

# keeps reporting the image as deleted while the peer is downloading it, and stops five minutes later
replaced; repeat 7: wait 1min step=10s; downloads
page /deleted/; wait 6min step=10s; page /deleted/
----
  /deleted/ [[/site/a B]]
  /deleted/ []

# does not report the image as deleted when the peer can cancel its own downloads
has a A@20; server; downloads features=all; wait 3s; page /deleted/
----
  /deleted/ []

# pushes the current version once the peer's download ends, and retries from a fresh listing if there is no response
ended; done GetBaseDir a=B@10; wait 15s
----
  after 1s: to n1: GetBaseDir /site
  to n1: ReplaceDir /site/a A oldImage=B
  after 10s: to n1: GetBaseDir /site

# pushes with an append when the peer has nothing at the path
ended; done GetBaseDir
----
  after 1s: to n1: GetBaseDir /site
  to n1: AppendDir /site/a A

# does not push when the peer has a newer version
ended; done GetBaseDir a=B@30; wait 20s
----
  after 1s: to n1: GetBaseDir /site

# serves blocks of a retained version to a peer that has been stuck downloading it for 150 seconds
define second: send c2 GetBlock hash=1 hint={path=/site/a file=/file offset=32768}
server keepVersions=2; upload a B@10; done put_promise load_index blocks=2; done prepare_stage commit; put a A@20
connect c2 from=n1; watch read_block=stage Error; every 1s: downloads
wait 140s; second
----
  to c2: answer Error
wait 15s; second; done load_index blocks=2
----
  disk read_block /site/a stage=stage-A

# does not ban a peer for invalid blocks while that peer is still downloading
fetching inProgress={/site/a={image=B mask=32768 source=true stalled=false}}; wait 10s step=250ms; count log:block_refused
always GetBlock: done GetBlock
watch write_block; gossip n1 Complete image=B
----
  log:block_refused: 0 so far
  disk write_block /site/a B (3 times)

# bans a peer that claims the complete image after three invalid blocks
fetching complete={/site/a=B}; wait 20s step=250ms; count log:block_refused
----
  log:block_refused: 3 so far
