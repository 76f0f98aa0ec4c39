// Disk space reservations: a download gets space only if the free-space reserve stays intact, or if the new version
// frees space itself.
// In these tests the reserve is 2 MiB, and 32 blocks are 1 MiB.
define free: space totalBytes=64MiB freeBytes=$*
define server: has a A@-1; start peers=1; free $*
define index: done load_index blocks=$*
define empty: done prepare_stage missing=all $*

# aborts a download that still does not fit after a second measurement, and accepts the image again once it fits
server 9MiB; watch receipts problems=what; upload b B@0; done put_promise; index 256; empty; count GetBlock
----
  GetBlock: 0 so far
wait 1s; free 9MiB; index 256; empty
----
  to c1: AbortedImage /site/b B no_space
  problem: download /site/b: the version needs 8 MiB, but only 7 MiB are free above the reserve (no_space): free up disk space, and deploy again unless another server is serving the version
watch verify problems; done abort; free 9MiB; lists n1 b=B@0
----
  nothing
free 10MiB; wait 1s; lists n1 b=B@0
----
  problem over: download /site/b
  verify

# continues a download when the second measurement finds newly freed space
server 9MiB; upload b B@0; done put_promise; index 256; empty; watch GetBlock
wait 1s; free 10MiB; index 256; empty; page /status/ problems
----
  to c1: GetBlock (16 times)
  /status/ problems=[]

# immediately aborts the download of an image that is larger than the disk
server 60MiB; watch receipts; upload b B@0; done put_promise; index 2016; empty
----
  to c1: AbortedImage /site/b B no_space

# does not reserve the same space for two downloads, even if free space is measured between them
define fetch: upload $*; done put_promise; index 128; empty
define rests: watch load_index; wait 1s // A download that gets no space starts over.
server 9MiB; fetch b B@0; fetch c C@0; rests
----
  after 1s: disk load_index C
server 9MiB; fetch b B@0; free 9MiB; fetch c C@0; rests
----
  after 1s: disk load_index C

# reserves space for copied files but not for hard-linked files
define whole: server 3MiB; watch prepare_stage=copyBytesMax commit; upload b B@0; done put_promise; index 256; done prepare_stage $*
whole linkedBytes=8MiB
----
  disk prepare_stage /site/b B copyBytesMax=524288
  disk commit /site/b B
whole reusedBytes=8MiB
----
  disk prepare_stage /site/b B copyBytesMax=524288

# allows an empty or small replacement when free space is below the reserve
define replace: server 1.5MiB; watch commit GetBlock receipts; upload a B@0; done put_promise; index $*
replace 0; empty replacedBytes=20MiB
----
  disk commit /site/a B
replace 16; empty replacedBytes=20MiB
----
  to c1: GetBlock (16 times)
replace 32; empty replacedBytes=20MiB // This would use most of the remaining space.
----
  to c1: AbortedImage /site/a B no_space
replace 16; empty replacedBytes=0.25MiB // The new version is larger than the old one.
----
  to c1: AbortedImage /site/a B no_space

# keeps a download's reservation after a disk error, even if free space falls below the reserve
server 9MiB; upload b B@0; done put_promise; index 32; empty; done GetBlock; fail write_block io
free 1MiB; wait 1s; watch GetBlock receipts; index 32; empty
----
  to c1: GetBlock (16 times)

# aborts a resumed download that needs more than its reservation when only the reserve is left
server 9MiB; upload b B@0; done put_promise; index 32; done prepare_stage; fail commit stage_incomplete
free 1MiB; wait 1s; watch GetBlock receipts; index 32; empty
----
  to c1: AbortedImage /site/b B no_space

# keeps the reservation of a download that is backing off from a disk error when free space is measured again
server 9MiB; upload b B@0; done put_promise; index 128; empty; done GetBlock; fail write_block io; free 9MiB
watch GetBlock; upload c C@0; done put_promise; done load_index blocks=128; empty
----
  nothing

# reserves space for the copies that a commit makes, and aborts the upload if they do not fit
define renamed: server $*; watch commit=copyBytesMax receipts; upload b B@0; done put_promise; index 256; done prepare_stage pendingBytes=8MiB
renamed 10MiB; done commit; page /status/ transfer.linked.bytes transfer.reused.bytes
----
  disk commit /site/b B copyBytesMax=8388608
  to c1: ReceivedImage /site/b B
  /status/ transfer.linked.bytes=0 transfer.reused.bytes=8388608
renamed 9MiB; wait 1s; free 9MiB; index 256; done prepare_stage pendingBytes=8MiB
----
  to c1: AbortedImage /site/b B no_space

# prepares the stage again without reporting a problem when the commit needs an unreserved copy
server 9MiB; upload b B@0; done put_promise; index 32; done prepare_stage; watch problems commit=copyBytesMax
fail commit copy_unreserved; wait 1s; index 32; done prepare_stage pendingBytes=1MiB
----
  disk commit /site/b B copyBytesMax=1048576

# does not give the same space to two stages that are prepared concurrently
server 10MiB; watch prepare_stage=copyBytesMax; upload b B@0; done put_promise; index 256; upload c C@0; done put_promise; index 256
----
  disk prepare_stage /site/b B copyBytesMax=4194304
  disk prepare_stage /site/c C copyBytesMax=2097152

# makes deferred copies as soon as space is reserved for them
server 10MiB; watch prepare_stage=copyBytesMax GetBlock commit; upload b B@0; done put_promise; index 192; empty hasDeferredCopies=true
----
  disk prepare_stage /site/b B copyBytesMax=4194304
  disk prepare_stage /site/b B copyBytesMax=6299648
done prepare_stage reusedBytes=6MiB
----
  disk commit /site/b B

# counts directories towards the space that a download needs
server 9MiB; upload b B@0; done put_promise; index 192; watch GetBlock; empty directoryBytes=2MiB
----
  nothing

# measures free space after running deletions finish, then prepares a stage that did not fit again
start oldTreeGraceMs=1min; put a A@10; put a B@20; free 9MiB; upload b C@30; done put_promise; index 256; empty
watch measure_space delete_old; wait 1s; index 256; empty; wait 1s
----
  after 1s: disk delete_old /site/a (2 times)
repeat 2: done delete_old
wait 1s; index 256; empty
----
  after 1s: measure_space
watch load_index; free 9MiB; wait 250ms
----
  after 250ms: disk load_index C
