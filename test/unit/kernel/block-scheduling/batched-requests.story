// Batched block requests (`GetBlocks`): they go only to sources with the many-blocks feature, are limited in size, and
// tolerate partial responses.
define uploaded: start; connect c1 offer=$*; upload a A@0; done put_promise
define needs: done load_index blocks=$*; done prepare_stage missing=all
define eight: uploaded many-blocks; needs 8

# batches adjacent blocks up to the response limit when the client supports it
uploaded many-blocks; watch GetBlocks=blocks GetBlock; needs 20
----
  to c1: GetBlocks /site/a A blocks=[0 1 2 3 4 5 6 7]
  to c1: GetBlocks /site/a A blocks=[8 9 10 11 12 13 14 15]

# requests blocks individually from a client that does not support batching
uploaded ""; watch GetBlocks GetBlock; needs 20
----
  to c1: GetBlock (16 times)

# writes a batch of blocks with one disk request, then commits the image
eight; watch write_blocks=offsets commit; done GetBlocks write_blocks; page /status/ transfer.fetched
----
  disk write_blocks /site/a offsets=[0 32768 65536 98304 131072 163840 196608 229376]
  disk commit /site/a A
  /status/ transfer.fetched={bytes=262144 blocks=8}

# individually requests the blocks that a batched response omitted
eight; watch GetBlock=hint GetBlocks; done GetBlocks given=[63] data=192KiB
----
  to c1: GetBlock hint={path=/site/a file=/file offset=196608}
  to c1: GetBlock hint={path=/site/a file=/file offset=229376}

# immediately falls back to individual requests when the client rejects a batch
eight; watch GetBlock GetBlocks; fail GetBlocks CantReadBlock
----
  to c1: GetBlock (8 times)

# rejects a whole batch whose length does not match its blocks
eight; watch write_blocks log:block_refused; done GetBlocks data=224KiB
----
  log block_refused /site/a

# backs off and requests the whole batch again when one of its blocks has the wrong hash
eight; done GetBlocks; watch GetBlocks=blocks GetBlock; fail write_blocks block_hash_mismatch; skip 500ms
----
  nothing
skip 600ms // Two blocks were requested from peers in the meantime.
----
  after 600ms: to c1: GetBlocks /site/a A blocks=[2 3 4 5 6 7]

# serves the requested blocks that it has, up to the first one that it cannot read from disk
uploaded many-blocks; done load_index blocks=5; done prepare_stage missing=[1]; watch read_blocks=offsets GetBlocks=[given data] Error=text
send c1 GetBlocks image=A blocks=[0 1 2 9 4]; done read_blocks bytes=64KiB
----
  disk read_blocks /site/a offsets=[0 65536 131072]
  to c1: answer GetBlocks given=[5] data=<65536 bytes, the last 0>
send c1 GetBlocks image=A blocks=[1]; send c1 GetBlocks image=B blocks=[0]
----
  to c1: answer Error text="block not found" (2 times)

# falls back to requests by hash when a peer does not find a block by its number
has a null promised=A@0; start peers=1; done load_index prepare_stage missing=all; wait 3s step=300ms until=dial
watch GetBlock GetBlocks; done dial offer=many-blocks
always GetBlock: fail GetBlock "block not found"
always GetBlocks: fail GetBlocks "block not found"
wait 6s step=300ms
----
  to n1: GetBlock
  after 600ms: to n1: GetBlocks /site/a A
  after 900ms: to n1: GetBlock
  after 1500ms: to n1: GetBlock
  after 2100ms: to n1: GetBlock
  after 2700ms: to n1: GetBlock
  after 3300ms: to n1: GetBlock
  after 3900ms: to n1: GetBlock
  after 4500ms: to n1: GetBlock
  after 5100ms: to n1: GetBlock
  after 5700ms: to n1: GetBlock

# ignores responses to block requests that were sent before a disk error restarted the download
uploaded ""; needs 20; done GetBlock; fail write_block no_space; wait 1s; done load_index prepare_stage missing=[19]
watch write_block; repeat 15: done GetBlock
----
  nothing

# serves a block that was read during a commit, but returns an error if the image has since been replaced
define next: upload a $*; done put_promise load_index prepare_stage
start; put a A@1; watch GetBlock Error; next B@2; send c1 GetBlock; done commit read_block bytes=32KiB // The request arrives during the commit.
----
  to c1: answer GetBlock
next C@3; send c1 GetBlock; done commit; next D@4; done commit read_block bytes=32KiB // Two commits finish before the read does.
----
  to c1: answer Error
