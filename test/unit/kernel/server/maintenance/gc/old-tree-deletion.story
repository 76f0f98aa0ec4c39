// Deletion of replaced trees: the grace period for applications that still read them, and retries after a failed
// deletion.
define displaced: start peers=0; put a A@0; skip 3s; watch delete_old problems=what

# deletes a replaced tree only after the configured grace period
start oldTreeGraceMs=10min; put a A@0; watch delete_old; skip 590s
----
  nothing
skip 11s
----
  after 11s: disk delete_old /site/a

# keeps at most the eight newest replaced trees of a path during the grace period
start oldTreeGraceMs=10min; upload a Z@0; done put_promise load_index prepare_stage; done commit hadNoTree=true; repeat 9: put a I%@%
watch delete_old=stage; wait 1s
----
  after 1s: disk delete_old /site/a stage=stage-A

# deletes replaced trees early when disk space is low, before rejecting an upload
start oldTreeGraceMs=10min; put a A@1; put a B@2; watch delete_old answer
space root=null freeBytes=1; upload b C@0; done put_promise; wait 1s
----
  to c1: accepted /site/b C
  after 1s: disk delete_old /site/a (2 times)
space root=null freeBytes=1; upload c D@0
----
  to c1: refused /site/c D no_space

# retries a failed deletion with exponential backoff, and reports a problem until it succeeds
displaced; repeat 9: fail delete_old io "unlink: EIO"; wait 2min until=delete_old
done delete_old; wait 2min
----
  problem: cleanup of /site/a: the disk reported an I/O error (io: unlink: EIO); check the kernel log (dmesg): the disk may be failing; the server keeps trying to delete it
  after 1s: disk delete_old /site/a
  after 2s: disk delete_old /site/a
  after 4s: disk delete_old /site/a
  after 8s: disk delete_old /site/a
  after 16s: disk delete_old /site/a
  after 32s: disk delete_old /site/a
  after 1min: disk delete_old /site/a (3 times)
  problem over: cleanup of /site/a

# does not retry deleting a tree that belongs to a pending upload
displaced; fail delete_old stage_incomplete; wait 2min
----
  nothing

# retries aborting a superseded pending upload until the abort succeeds
has a A@0 promised=B@-1; start; watch abort problems; fail abort; wait 1s; done abort
----
  problem: cleanup of /site/a
  after 1s: disk abort /site/a
  problem over: cleanup of /site/a

# stops retrying a deletion when its directory is removed from the configuration or moved
define left: displaced; watch delete_old problems; fail delete_old
left; config; wait 2min
----
  problem: cleanup of /site/a
  problem over: cleanup of /site/a
left; config site root=/mnt/site; done adopt; wait 2min
----
  problem: cleanup of /site/a
  problem over: cleanup of /site/a

# lists every undeleted tree in the problem, and keeps the problem open while a retry is in flight
start peers=0; put a A@0; put a B@1; skip 3s; watch problems=what
fail delete_old io "at one"; fail delete_old io "at two"; wait 1s; done delete_old
----
  problem: cleanup of /site/a: the disk reported an I/O error (io: at one); check the kernel log (dmesg): the disk may be failing; the server keeps trying to delete it
  problem: cleanup of /site/a: the disk reported an I/O error (io: at one); check the kernel log (dmesg): the disk may be failing; the server keeps trying to delete it; other old directories of this path also remain (at two)
  problem: cleanup of /site/a: the disk reported an I/O error (io: at two); check the kernel log (dmesg): the disk may be failing; the server keeps trying to delete it
done delete_old
----
  problem over: cleanup of /site/a

# retries the deletion of a tree that a program uses, without a problem
displaced; fail delete_old tree_in_use; wait 1s; fail delete_old tree_pinned; wait 2s; done delete_old; wait 2min
----
  after 1s: disk delete_old /site/a
  after 2s: disk delete_old /site/a

# overrides a lock when the disk is full, and reports that
displaced; watch delete_old=isForced problems; fail delete_old tree_in_use; space freeBytes=1; wait 1s
done delete_old wasInUse=true
----
  after 1s: disk delete_old /site/a isForced=true
  problem: readers of /site/a

# keeps the tree that the after hook has received even when the disk is full
displaced; watch delete_old=isForced; fail delete_old tree_pinned; space freeBytes=1; wait 1s
----
  after 1s: disk delete_old /site/a (no isForced)

# overrides the oldest lock when a path has more than sixteen locked trees
start oldTreeGraceMs=1s; repeat 17: put a I%@%
skip 5s; repeat 16: fail delete_old tree_in_use
watch delete_old=[stage isForced]; fail delete_old tree_in_use; wait 1s
----
  after 1s: disk delete_old /site/a stage=stage-A isForced=true
  after 1s: disk delete_old /site/a stage=stage-B (no isForced)
  after 1s: disk delete_old /site/a stage=stage-C (no isForced)
  after 1s: disk delete_old /site/a stage=stage-D (no isForced)
  after 1s: disk delete_old /site/a stage=stage-E (no isForced)
  after 1s: disk delete_old /site/a stage=stage-F (no isForced)
  after 1s: disk delete_old /site/a stage=stage-G (no isForced)
  after 1s: disk delete_old /site/a stage=stage-H (no isForced)
  after 1s: disk delete_old /site/a stage=stage-I (no isForced)
  after 1s: disk delete_old /site/a stage=stage-J (no isForced)
  after 1s: disk delete_old /site/a stage=stage-K (no isForced)
  after 1s: disk delete_old /site/a stage=stage-L (no isForced)
  after 1s: disk delete_old /site/a stage=stage-M (no isForced)
  after 1s: disk delete_old /site/a stage=stage-N (no isForced)
  after 1s: disk delete_old /site/a stage=stage-O (no isForced)
  after 1s: disk delete_old /site/a stage=stage-P (no isForced)
  after 1s: disk delete_old /site/a stage=stage-Q (no isForced)
