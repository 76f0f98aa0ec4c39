// How the status page reports disk errors that interrupt a download.
define preparing: start peers=0; upload a A@0; done put_promise load_index blocks=$*
define reporting: start peers=0; connect c1 offer=$*; upload a A@0; done put_promise load_index blocks=20
define writing: preparing 20; done prepare_stage missing=all; done GetBlock; watch problems=what

# reports a failed block write as a problem until the download is committed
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

# reports a mount point at an image's path, and explains how to fix it
writing; fail write_block busy "rename: EBUSY"
writing; fail write_block other_device "rename: EXDEV"
----
  problem: download /site/a: a mount point or an overlay is in the way (busy: rename: EBUSY); unmount it; to store versions on a separate volume, mount it at the base directory; the download then resumes automatically
  problem: download /site/a: a mount point or an overlay is in the way (other_device: rename: EXDEV); unmount it; to store versions on a separate volume, mount it at the base directory; the download then resumes automatically

# does not report a block hash mismatch as a disk problem
writing; fail write_block block_hash_mismatch
----
  nothing

# clears a download's problem when the previous image is uploaded again and supersedes it
has a A@0; start; watch problems; upload a B@1; done put_promise; fail load_index
----
  problem: download /site/a
upload a A@2; done put_state
----
  problem over: download /site/a

# aborts the download and notifies the client when the commit repeatedly finds the stage incomplete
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

# aborts before requesting any block, and suggests a fix, when the file system cannot store the image's names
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

# retries preparing the stage after a transient disk error
preparing 3; watch problems=what disk; fail prepare_stage no_space; wait 1s
----
  problem: download /site/a: the disk is full (no_space); free up disk space, inodes or quota; the download then resumes automatically
  after 1s: disk load_index A

# ignores peers' offers of an unstorable image for an hour, then clears the problem and retries
start peers=1; upload a A@0; done put_promise load_index; fail prepare_stage index_conflict; done abort; watch problems verify
every 1min: lists n1 a=A@0
wait 2h step=10s until=verify
----
  problem: download /site/a
  after 1h: problem over: download /site/a
  after 1h: verify

# retries an image two minutes after its download was aborted because it had no source
start peers=1 indexFetchMs=10s; upload a A@0; done put_promise; fail load_index index_missing; close c1
wait 1min until=abort; done abort; watch verify; every 1s: lists n1 a=A@0
wait 3min until=verify
----
  after 2min: verify

# immediately aborts a repeated upload of an unstorable image, and clears the problem when another image is committed
preparing 3; fail prepare_stage index_conflict; done abort; watch receipts problems
upload a A@1; done put_promise load_index; fail prepare_stage index_conflict; done abort; put a B@2
----
  problem: download /site/a
  to c1: AbortedImage /site/a A index_conflict
  to c1: ReceivedImage /site/a B
  problem over: download /site/a

# notifies the client once a disk error has persisted for three attempts, and keeps retrying
reporting disk-reports; watch AbortedImage ReceivedImage; fail prepare_stage read_only
wait 1s; done load_index; fail prepare_stage read_only
----
  nothing
wait 2s; done load_index; fail prepare_stage read_only
----
  to c1: AbortedImage /site/a A read_only
wait 4s; done load_index prepare_stage commit
----
  to c1: ReceivedImage /site/a A

# does not notify an older client, which may still succeed early
define again: wait 10s until=load_index; done load_index; fail prepare_stage read_only
reporting hooks; watch AbortedImage; fail prepare_stage read_only; repeat 3: again
----
  nothing

# gives an I/O error six attempts
define again: wait 10s until=load_index; done load_index; fail prepare_stage io
reporting disk-reports; watch AbortedImage; fail prepare_stage io; repeat 4: again
----
  nothing
again
----
  to c1: AbortedImage /site/a A io

# notifies a peer whose client is waiting if the database is read-only, and fails a canary release
has a A@-1; start; gossip n1 features=[disk-reports canary]; gossip n1 Downloading image=B watches=[n1]; watch Refused Canary=failed
upload a B@0 canary={steps=[[n0]] retreat=A@1}; fail put_promise read_only; wait 2s
----
  to n1: Canary /site/a B failed=null
  to n1: Canary /site/a B failed=n0
  after 1s: to n1: Refused /site/a B read_only
  after 2s: to n1: Refused /site/a B read_only

# does not report a read-only database for an image that it already serves
has a A@-1; start; gossip n1 features=[disk-reports]; gossip n1 Downloading image=A watches=[n1]; watch Refused
upload a A@0; fail put_state read_only; wait 2s
----
  nothing

# forwards a peer's disk error to the client, without hook results
start; connect c1 offer=all; gossip n1 features=[hooks]; put a A@0; watch AbortedImage=hooks
gossip n1 Refused image=A reason=read_only
----
  to c1: AbortedImage /site/a A read_only (no hooks)

# does not forward a peer's disk error to an older client
start; connect c1 offer=hooks; gossip n1 features=[hooks]; put a A@0; watch AbortedImage
gossip n1 Refused image=A reason=read_only
----
  nothing
