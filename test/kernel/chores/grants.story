// An image gets room only if the reserve stays free, or if it frees room itself. The reserve is 2 MiB, and 32 blocks are 1 MiB.
define free: space totalBytes=64MiB freeBytes=$*
define server: has a A@-1; start peers=1; free $*
define index: done load_index blocks=$*
define empty: done prepare_stage missing=all $*

# an image that would eat the reserve is given up after one more look, and taken again when it fits
server 9MiB; watch receipts problems=what; upload b B@0; done put_promise; index 256; empty; count GetBlock
----
  GetBlock: 0 so far
wait 1s; free 9MiB; index 256; empty
----
  to c1: AbortedImage /site/b B no_space
  problem: download /site/b: the version needs 8 MiB, but only 7 MiB are free above the reserve (no_space): free up disk space; the server then downloads the version if another server has it
watch verify problems; done abort; free 9MiB; lists n1 b=B@0
----
  nothing
free 10MiB; wait 1s; lists n1 b=B@0
----
  problem over: download /site/b
  verify

# room that was made just before the upload counts
server 9MiB; upload b B@0; done put_promise; index 256; empty; watch GetBlock
wait 1s; free 10MiB; index 256; empty; page /status/ problems
----
  to c1: GetBlock (16 times)
  /status/ problems=[]

# an image that is larger than the disk is given up at once
server 60MiB; watch receipts; upload b B@0; done put_promise; index 2016; empty
----
  to c1: AbortedImage /site/b B no_space

# two downloads do not get the same room, also with a look between them
define fetch: upload $*; done put_promise; index 128; empty
define rests: watch load_index; wait 1s // a download without room begins anew
server 9MiB; fetch b B@0; fetch c C@0; rests
----
  after 1s: disk load_index C
server 9MiB; fetch b B@0; free 9MiB; fetch c C@0; rests
----
  after 1s: disk load_index C

# linked files take no room, and copied ones do
define whole: server 3MiB; watch prepare_stage=copyBytesMax commit; upload b B@0; done put_promise; index 256; done prepare_stage $*
whole linkedBytes=8MiB
----
  disk prepare_stage /site/b B copyBytesMax=524288
  disk commit /site/b B
whole reusedBytes=8MiB
----
  disk prepare_stage /site/b B copyBytesMax=524288

# below the reserve a version is replaced by an empty or a small one
define replace: server 1.5MiB; watch commit GetBlock receipts; upload a B@0; done put_promise; index $*
replace 0; empty replacedBytes=20MiB
----
  disk commit /site/a B
replace 16; empty replacedBytes=20MiB
----
  to c1: GetBlock (16 times)
replace 32; empty replacedBytes=20MiB // it would take most of the rest
----
  to c1: AbortedImage /site/a B no_space
replace 16; empty replacedBytes=0.25MiB // it is larger than the one before
----
  to c1: AbortedImage /site/a B no_space

# a download keeps its reservation below the reserve, also after a disk error
server 9MiB; upload b B@0; done put_promise; index 32; empty; done GetBlock; fail write_block io
free 1MiB; wait 1s; watch GetBlock receipts; index 32; empty
----
  to c1: GetBlock (16 times)

# a resumed stage that needs more than its reservation does not get the reserve
server 9MiB; upload b B@0; done put_promise; index 32; done prepare_stage; fail commit stage_incomplete
free 1MiB; wait 1s; watch GetBlock receipts; index 32; empty
----
  to c1: AbortedImage /site/b B no_space

# a download that waits after a disk error keeps its reservation across a measurement
server 9MiB; upload b B@0; done put_promise; index 128; empty; done GetBlock; fail write_block io; free 9MiB
watch GetBlock; upload c C@0; done put_promise; done load_index blocks=128; empty
----
  nothing

# the copies of a commit are reserved, or the upload is refused
define renamed: server $*; watch commit=copyBytesMax receipts; upload b B@0; done put_promise; index 256; done prepare_stage pendingBytes=8MiB
renamed 10MiB; done commit; page /status/ transfer.linked.bytes transfer.reused.bytes
----
  disk commit /site/b B copyBytesMax=8388608
  to c1: ReceivedImage /site/b B
  /status/ transfer.linked.bytes=0 transfer.reused.bytes=8388608
renamed 9MiB; wait 1s; free 9MiB; index 256; done prepare_stage pendingBytes=8MiB
----
  to c1: AbortedImage /site/b B no_space

# a commit that needs an unreserved copy prepares the stage again, and reports no problem
server 9MiB; upload b B@0; done put_promise; index 32; done prepare_stage; watch problems commit=copyBytesMax
fail commit copy_unreserved; wait 1s; index 32; done prepare_stage pendingBytes=1MiB
----
  disk commit /site/b B copyBytesMax=1048576

# simultaneous preparations do not get the same space
server 10MiB; watch prepare_stage=copyBytesMax; upload b B@0; done put_promise; index 256; upload c C@0; done put_promise; index 256
----
  disk prepare_stage /site/b B copyBytesMax=4194304
  disk prepare_stage /site/c C copyBytesMax=2097152

# deferred copies are made as soon as their space is reserved
server 10MiB; watch prepare_stage=copyBytesMax GetBlock commit; upload b B@0; done put_promise; index 192; empty hasDeferredCopies=true
----
  disk prepare_stage /site/b B copyBytesMax=4194304
  disk prepare_stage /site/b B copyBytesMax=6299648
done prepare_stage reusedBytes=6MiB
----
  disk commit /site/b B

# directories need space too
server 9MiB; upload b B@0; done put_promise; index 192; watch GetBlock; empty directoryBytes=2MiB
----
  nothing

# a stage that does not fit requests a measurement after running deletions, and is prepared again as soon as it arrives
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
