// @module-tag ci
// A download that no source can complete is eventually aborted, and its stage is deleted.
define uploaded: start peers=$*; upload a A@0; done put_promise; watch abort=stage
define needs: done load_index blocks=$*; done prepare_stage missing=all
define unindexed: fail load_index index_missing

# aborts a download that has no source, and deletes its stage
uploaded 0; needs 1; close c1; wait 3min until=abort; page /downloading/
----
  after 2min: disk abort /site/a stage=stage-A
  /downloading/ {}

# retries with increasing backoff when the client responds with errors
uploaded 0; watch GetIndex; unindexed; always GetIndex: fail GetIndex broken
wait 20s step=250ms
----
  to c1: GetIndex A
  after 1s: to c1: GetIndex A
  after 3s: to c1: GetIndex A
  after 6s: to c1: GetIndex A
  after 10s: to c1: GetIndex A
  after 15s: to c1: GetIndex A

# aborts the download after two minutes of retries when the client can no longer read a block
uploaded 0; needs 2; done GetBlock write_block; always GetBlock: fail GetBlock CantReadBlock
wait 3min until=abort; count GetBlock
----
  after 2min: disk abort /site/a stage=stage-A
  GetBlock: 17 so far

# aborts the download when the client keeps failing to send the index
uploaded 0; unindexed; always GetIndex: fail GetIndex unreadable
wait 3min until=abort
----
  after 90s: disk abort /site/a stage=stage-A

# never writes a block whose length differs from the length in the index
define sends: uploaded 0; needs 1; watch write_block abort; always GetBlock: done GetBlock data=$*
sends 10; wait 3min until=abort; count log:block_refused
----
  after 2min: disk abort /site/a
  log:block_refused: 6 so far
sends 32769; wait 3min until=abort; count log:block_refused
----
  after 2min: disk abort /site/a
  log:block_refused: 6 so far

# eventually aborts the download when a peer announces the image but never sends any data
define boasts: close c1; send c2 PublishImage image=A; always dial: done dial
uploaded 2; unindexed; boasts; every 1s: gossip n1 Complete image=A
wait 4min until=abort
----
  after 170s: disk abort /site/a stage=stage-A
uploaded 2; needs 1; boasts; every 1s: gossip n1 Complete image=A
wait 4min until=abort
----
  after 220s: disk abort /site/a stage=stage-A

# requests the index from every peer that has it before aborting the download
define has-index: gossip $* inProgress={/site/a={image=A mask=32768 source=false stalled=false}}
uploaded 2; unindexed; close c1; watch dial abort; always dial: done dial
every 1s: has-index n1
wait 85s; every 1s: has-index n1; has-index n2
watch GetIndex abort; wait 10s
----
  after 5s: to n2: GetIndex A

# uses a longer but finite timeout for a slow peer that has already sent blocks
uploaded 1 abandonMs=1min; needs 2; close c1; always dial: done dial
every 1s: gossip n1 Complete image=A
wait 1s; done GetBlock write_block; wait 14min until=abort
----
  after 735s: disk abort /site/a stage=stage-A
