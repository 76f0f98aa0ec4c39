// Fetching the index: a download starts while its upload record is still being written, and the index may arrive as a
// difference from an older one.
define peers: start; repeat 2: gossip n% ConfigSync; gossip n% features=[many-blocks follow]
define client: connect c1 offer="many-blocks, follow"
define early: peers; client; upload a A@0; fail load_index index_missing; done GetIndex
define newer: has a A@-1s; start; connect c1 offer=$*
define asking: newer $*; upload a B@0; done put_promise; watch GetIndex=sums; done load_index sums=[5 1 2]
define difference: done GetIndex data=[1 2 3] isDifference=true

# requests blocks immediately, but writes them only once the upload record, index and stage are durable
early; done check_index image=A blocks=104; done GetBlocks; page /list-dir/site; open
done store_index; open; done put_promise; open; done prepare_stage missing=all; open
----
  /list-dir/site null
  open: put_promise /site/a A@0, store_index A
  open: put_promise /site/a A@0
  open: prepare_stage /site/a A
  open: write_blocks /site/a

# aborts the download and leaves nothing on disk when the upload record cannot be written
early; done check_index image=A blocks=104; fail put_promise no_space; done store_index revert_records; page /status/ downloads; open
----
  /status/ downloads=0
  open: nothing

# sends no request to a 0.6.12 client before accepting its upload
peers; upload a A@0; open
----
  open: put_promise /site/a A@0

# verifies an unknown image from a Follow request, and contacts neighbours before the upload record is durable
peers; connect c2 from=n1 offer="many-blocks, follow"; watch verify dial
send c2 Follow image=A number=9; send c2 Follow image=A number=10; done verify; open
----
  verify
  dial n1
  dial n2
  open: put_promise /site/a A@0, load_index A

# ignores a Follow request from an unlisted host
peers; client; watch verify; send c1 Follow image=A
----
  nothing

# does not request an index that the client pushes after its upload request
peers; client; watch GetIndex check_index=text; upload a A@0 verify=false; send c1 Index image=A
done verify; fail load_index index_missing
----
  disk check_index text=<100 bytes, the last 0>

# ignores an index that the client pushes before its upload request
peers; client; watch GetIndex check_index; send c1 Index image=A; upload a A@0; fail load_index index_missing
----
  to c1: GetIndex A

# requests the index from the client when the first copy has the wrong hash
early; watch GetIndex store_index; done check_index image=B blocks=104; skip 1500ms
----
  nothing
done put_promise; skip 1500ms
----
  to c1: GetIndex A

# applies an index difference, and parses the result against the older index
asking index-differences; watch join_index=like store_index=[text like] prepare_stage
difference; done join_index bytes=[9]; done store_index
----
  to c1: GetIndex B sums=[5 1 2]
  disk join_index like=A
  disk store_index B text=[9] like=A
  disk prepare_stage /site/a B

# sends no checksums to a source that does not support index differences
asking many-blocks
----
  to c1: GetIndex B (no sums)

# requests the full index after an invalid difference, and rejects any further difference from that source
define refused: watch GetIndex=sums log:difference_refused log:index_refused; fail $* index_invalid
asking index-differences; difference; refused join_index
----
  to c1: GetIndex B sums=[5 1 2]
  log difference_refused /site/a
  to c1: GetIndex B (no sums)
difference
----
  log index_refused /site/a
asking index-differences; difference; done join_index; refused store_index; difference
----
  to c1: GetIndex B sums=[5 1 2]
  log difference_refused /site/a
  to c1: GetIndex B (no sums)
  log index_refused /site/a

# honours an unlisted host's checksums in one request at a time, and only if it negotiated the feature
define twice: newer $*; watch read_index=sums; repeat 2: send c1 GetIndexAt sums=[5 1 2]
twice index-differences; done read_index
----
  disk read_index A sums=[5 1 2]
  disk read_index A (no sums)
twice many-blocks; done read_index
----
  disk read_index A (no sums) (2 times)

# responds to an ID-only request with the last line of the verified index
newer index-differences; watch GetIndexAt=data; send c1 GetIndexAt idOnly=true; done read_index bytes=0..200
----
  to c1: answer GetIndexAt data=<65 bytes, the last 199>

# verifies and stores a tiny index that comes with an update in one request, and waits for the upload record
newer "many-blocks, follow"; upload a B@0 verify=false; send c1 Index image=B; done verify; open
done store_index; open; done put_promise; open
----
  open: put_promise /site/a B@0, store_index B
  open: put_promise /site/a B@0
  open: prepare_stage /site/a B

# requests the index when the tiny one that came with an update is invalid
newer "many-blocks, follow"; upload a B@0 verify=false; send c1 Index image=B; done verify; watch GetIndex prepare_stage
fail store_index index_invalid; done put_promise; skip 3s
----
  to c1: GetIndex B
