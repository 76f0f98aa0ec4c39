// A download begins while its upload record is being written, and its index may come as a difference.
define peers: start; repeat 2: gossip n% ConfigSync; gossip n% features=[many-blocks follow]
define client: connect c1 offer="many-blocks, follow"
define early: peers; client; upload a A@0; fail load_index index_missing; done GetIndex
define newer: has a A@-1s; start; connect c1 offer=$*
define asking: newer $*; upload a B@0; done put_promise; watch GetIndex=sums; done load_index sums=[5 1 2]
define difference: done GetIndex data=[1 2 3] isDifference=true

# blocks are requested at once, and written when upload record, index and stage are durable
early; done check_index image=A blocks=104; done GetBlocks; page /list-dir/site; open
done store_index; open; done put_promise; open; done prepare_stage missing=all; open
----
  /list-dir/site null
  open: put_promise /site/a A@0, store_index A
  open: put_promise /site/a A@0
  open: prepare_stage /site/a A
  open: write_blocks /site/a

# an upload record that cannot be written ends the download, and nothing of it is on the disk
early; done check_index image=A blocks=104; fail put_promise no_space; done store_index revert_records; page /status/ downloads; open
----
  /status/ downloads=0
  open: nothing

# a client of 0.6.12 is asked nothing before its upload is accepted
peers; upload a A@0; open
----
  open: put_promise /site/a A@0

# a server that is followed for an unknown image verifies it, and follows neighbours before its own record is durable
peers; connect c2 from=n1 offer="many-blocks, follow"; watch verify dial
send c2 Follow image=A number=9; send c2 Follow image=A number=10; done verify; open
----
  verify
  dial n1
  dial n2
  open: put_promise /site/a A@0, load_index A

# a stranger brings no news
peers; client; watch verify; send c1 Follow image=A
----
  nothing

# the index that a client sends behind its upload is not requested
peers; client; watch GetIndex check_index=text; upload a A@0 verify=false; send c1 Index image=A
done verify; fail load_index index_missing
----
  disk check_index text=<100 bytes, the last 0>

# an index that a client sends before its upload counts for nothing
peers; client; watch GetIndex check_index; send c1 Index image=A; upload a A@0; fail load_index index_missing
----
  to c1: GetIndex A

# an index with another hash is requested from the client
early; watch GetIndex store_index; done check_index image=B blocks=104; skip 1500ms
----
  nothing
done put_promise; skip 1500ms
----
  to c1: GetIndex A

# a difference is put together, and parsed beside the older index
asking index-differences; watch join_index=like store_index=[text like] prepare_stage
difference; done join_index bytes=[9]; done store_index
----
  to c1: GetIndex B sums=[5 1 2]
  disk join_index like=A
  disk store_index B text=[9] like=A
  disk prepare_stage /site/a B

# a holder without the feature gets no sums
asking many-blocks
----
  to c1: GetIndex B (no sums)

# after a difference that the disk refuses, the holder is asked for the whole text, and blamed for one more difference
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

# a stranger's sums count in one request at a time, and only with the feature
define twice: newer $*; watch read_index=sums; repeat 2: send c1 GetIndexAt sums=[5 1 2]
twice index-differences; done read_index
----
  disk read_index A sums=[5 1 2]
  disk read_index A (no sums)
twice many-blocks; done read_index
----
  disk read_index A (no sums) (2 times)

# the id alone is the last line of the index that the disk has verified
newer index-differences; watch GetIndexAt=data; send c1 GetIndexAt idOnly=true; done read_index bytes=0..200
----
  to c1: answer GetIndexAt data=<65 bytes, the last 199>
