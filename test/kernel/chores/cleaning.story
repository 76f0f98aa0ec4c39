// How long a replaced tree stays whole for its readers, and what happens when the disk does not let go of it.
define displaced: start peers=0; put a A@0; skip 3s; watch delete_old problems=what

# a replaced tree stays for as long as is set
start oldTreeGraceMs=10min; put a A@0; watch delete_old; skip 590s
----
  nothing
skip 11s
----
  after 11s: disk delete_old /site/a

# of one path the newest eight stay
start oldTreeGraceMs=10min; repeat 10: put a I%@%
watch delete_old=stage; wait 1s
----
  after 1s: disk delete_old /site/a stage=stage-A
  after 1s: disk delete_old /site/a stage=stage-B

# replaced trees go when room gets short, before an upload is refused
start oldTreeGraceMs=10min; put a A@1; put a B@2; watch delete_old answer
space root=null freeBytes=1; upload b C@0; done put_promise; wait 1s
----
  to c1: accepted /site/b C
  after 1s: disk delete_old /site/a (2 times)
space root=null freeBytes=1; upload c D@0
----
  to c1: refused /site/c D no_space

# a displaced tree that cannot be deleted is tried again, each time later, and told until it is gone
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

# a tree that belongs to a promise is not asked for again
displaced; fail delete_old stage_incomplete; wait 2min
----
  nothing

# a promise that has lost is dropped in the end
has a A@0 promised=B@-1; start; watch abort problems; fail abort; wait 1s; done abort
----
  problem: cleanup of /site/a
  after 1s: disk abort /site/a
  problem over: cleanup of /site/a

# leftovers of a directory that is not served any more, or has moved, are left alone
define left: displaced; watch delete_old problems; fail delete_old
left; config; wait 2min
----
  problem: cleanup of /site/a
  problem over: cleanup of /site/a
left; config site root=/mnt/site; done adopt; wait 2min
----
  problem: cleanup of /site/a
  problem over: cleanup of /site/a

# the problem names every tree that remains, and lasts while a retry is in flight
start peers=0; put a A@0; put a B@1; skip 3s; watch problems=what
fail delete_old io "at one"; fail delete_old io "at two"; wait 1s; done delete_old
----
  problem: cleanup of /site/a: the disk reported an I/O error (io: at one); check the kernel log (dmesg): the disk may be failing; the server keeps trying to delete it
  problem: cleanup of /site/a: the disk reported an I/O error (io: at one); check the kernel log (dmesg): the disk may be failing; the server keeps trying to delete it; other old directories of this path also remain (at two)
  problem: cleanup of /site/a: the disk reported an I/O error (io: at two); check the kernel log (dmesg): the disk may be failing; the server keeps trying to delete it
done delete_old
----
  problem over: cleanup of /site/a
