// What the status page tells of a disk that fails a download.
define preparing: start peers=0; upload a A@0; done put_promise load_index blocks=$*
define writing: preparing 20; done prepare_stage missing=all; done GetBlock; watch problems=what

# a block that the disk does not take is a problem on the status page
writing; fail write_block no_space "write: ENOSPC"; page /status/ problems.since
----
  problem: download /site/a: the disk is full (no_space: write: ENOSPC); free up disk space, inodes or quota; the download then resumes automatically
  /status/ problems.since=[@0]
wait 1s; done load_index prepare_stage
----
  nothing
done commit
----
  problem over: download /site/a

# a mount point at the path of an image is named, and what to do
writing; fail write_block busy "rename: EBUSY"
writing; fail write_block other_device "rename: EXDEV"
----
  problem: download /site/a: a mount point or an overlay is in the way (busy: rename: EBUSY); unmount it; to store versions on a separate volume, mount it at the base directory; the download then resumes automatically
  problem: download /site/a: a mount point or an overlay is in the way (other_device: rename: EXDEV); unmount it; to store versions on a separate volume, mount it at the base directory; the download then resumes automatically

# a block that is not the one of its hash is no problem of this disk
writing; fail write_block block_hash_mismatch
----
  nothing

# the problem goes with a download that is not wanted any more, because the image before is uploaded again
has a A@0; start; watch problems; upload a B@1; done put_promise; fail load_index
----
  problem: download /site/a
upload a A@2; done put_state
----
  problem over: download /site/a

# a stage that is found incomplete again and again is given up, and its client is told
define incomplete: done load_index prepare_stage; fail commit stage_incomplete "/file differs"
start peers=0; upload a A@0; done put_promise; watch problems=what receipts
repeat 4: incomplete; wait 10s
----
  problem: download /site/a: the files on the disk differ from the data that the server wrote (stage_incomplete: /file differs); check that no other program writes there, and that the disk is healthy; the download then resumes automatically
incomplete; page /status/ downloads
----
  to c1: AbortedImage /site/a A stage_incomplete
  problem: download /site/a: the files on the disk differ from the data that the server wrote (stage_incomplete: /file differs); check that no other program writes there, and that the disk is healthy; the download was aborted and will be retried later
  /status/ downloads=0

# an image that the file system cannot hold is told with what to do, and given up before a block is asked for
define unfit: preparing 3; watch problems=what log:problem receipts GetBlock abort=stage; fail prepare_stage $*; page /status/ downloads
unfit index_conflict "/README and /readme collide"
----
  disk abort /site/a stage=stage-A
  to c1: AbortedImage /site/a A index_conflict
  log problem
  problem: download /site/a: two file names in the version collide on this file system (index_conflict: /README and /readme collide); rename one in the source, or move the base directory to a file system that distinguishes case and Unicode forms; the download was aborted and will be retried later
  /status/ downloads=0
unfit index_name_too_long "cannot create a name of 200 bytes, such as /n"
----
  disk abort /site/a stage=stage-A
  to c1: AbortedImage /site/a A index_name_too_long
  log problem
  problem: download /site/a: a file name in the version is too long for this file system (index_name_too_long: cannot create a name of 200 bytes, such as /n); shorten it in the source, or move the base directory to a file system that allows 255-byte names; the download was aborted and will be retried later
  /status/ downloads=0
unfit name_too_long "cannot create a name of 230 bytes, such as a"
----
  disk abort /site/a stage=stage-A
  to c1: AbortedImage /site/a A name_too_long
  log problem
  problem: download /site/a: the path's name is too long for this file system (name_too_long: cannot create a name of 230 bytes, such as a); use a shorter name, or move the base directory to a file system that allows 255-byte names; the download was aborted and will be retried later
  /status/ downloads=0

# other answers about a stage are passing ones: it is tried again
preparing 3; watch problems=what disk; fail prepare_stage no_space; wait 1s
----
  problem: download /site/a: the disk is full (no_space); free up disk space, inodes or quota; the download then resumes automatically
  after 1s: disk load_index A

# an unfit image that peers offer is not taken again for an hour; then the problem is gone, until it is told anew
start peers=1; upload a A@0; done put_promise load_index; fail prepare_stage index_conflict; done abort; watch problems verify
every 1min: lists n1 a=A@0
wait 2h step=10s until=verify
----
  problem: download /site/a
  after 1h: problem over: download /site/a
  after 1h: verify

# an image that was given up for want of a holder is taken again after two minutes
start peers=1 indexFetchMs=10s; upload a A@0; done put_promise; fail load_index index_missing; close c1
wait 1min until=abort; done abort; watch verify; every 1s: lists n1 a=A@0
wait 3min until=verify
----
  after 2min: verify

# a client that sends an unfit image once more is answered at once, and another image takes its place
preparing 3; fail prepare_stage index_conflict; done abort; watch receipts problems
upload a A@1; done put_promise load_index; fail prepare_stage index_conflict; done abort; put a B@2
----
  problem: download /site/a
  to c1: AbortedImage /site/a A index_conflict
  to c1: ReceivedImage /site/a B
  problem over: download /site/a
