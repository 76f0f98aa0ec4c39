// Which replaced versions a server keeps. The first version on the page is the present one.
define keeps: start oldTreeGraceMs=2s keepVersions=$*
define versions: page /history/site/a versions.image
define marked: page /history/site/a versions.image versions.taken_back
define three: put a A@10; put a B@20; put a C@30

# the newest versions stay, as many as are set, and the others are deleted
keeps 2; three; put a D@40; versions; watch delete_old=stage
skip 10s // the first upload has replaced nothing, and the name of its stage is deleted as well
----
  /history/site/a versions.image=[D C B]
  after 10s: disk delete_old /site/a stage=stage-A
  after 10s: disk delete_old /site/a stage=stage-B

# without the setting none stays
keeps 0; watch keep_version; put a A@10; put a B@20; versions
----
  /history/site/a versions.image=[B]

# an image that comes back is not kept beside itself
keeps 5; put a A@1; put a B@2; put a A@3; put a B@4; versions
----
  /history/site/a versions.image=[B A]

# a lower number counts after a minute: the file that had it may be missing for a moment
keeps 3; three; put a D@40; config site keepVersions=1
skip 50s; versions; skip 20s; versions
----
  /history/site/a versions.image=[D C B A]
  /history/site/a versions.image=[D C]

# with auto-clean images and kept versions together are at most keep-max-directories
keeps 5 autoClean=true keepMax=4 keepMin=1; put b Z@1; three; put a D@40; put a E@50; wait 1s; versions
----
  /history/site/a versions.image=[E D C]

# when room gets short the older half goes first, and an upload is refused only after the last one
keeps 5; three; put a D@40; put a E@50; skip 3s
repeat 4: space root=null freeBytes=1; versions; wait 1s
----
  /history/site/a versions.image=[E D C]
  /history/site/a versions.image=[E D]
  /history/site/a versions.image=[E] (2 times)
watch answer; upload b F@60
----
  to c1: refused /site/b F no_space

# a version without a record on the disk is dropped
keeps 5; put a A@10; put a B@20; fail keep_version no_space; versions
----
  /history/site/a versions.image=[B]

# an image that is signed again, or comes back, still knows how it came first
keeps 5; put a A@10; put a B@20; put a A@30; page /history/site/a versions.first.timestamp
watch put_state; upload a A@40
----
  /history/site/a versions.first.timestamp=[[@10] null]
  disk put_state /site/a A@40{first=@10}

# a version that does not stay is unknown to the next start at once, also while programs still read its tree
keeps 1; watch forget_version delete_old; three
----
  disk forget_version /site/a

# after a power cut a version is kept once, although it has two records
begin keepVersions=5; has a B@2
done recover adopt kept=[A@1{stage=w} C@-3{stage=x} C@-9{stage=y} B@-5{stage=z}]; versions
----
  /history/site/a versions.image=[B A C]

# a version that was taken back is known as such, and goes before all others when a newer upload comes
keeps 2; three; watch keep_version=isTakenBack
put a B@31; marked // the way back is signed for the very next moment
----
  disk keep_version /site/a C@30 isTakenBack=true
  /history/site/a versions.image=[B C A] versions.taken_back=[false true false]
watch; put a D@40; versions
----
  /history/site/a versions.image=[D B A]

# the last version that was refused stays beside as many others as are set, until a newer upload comes
begin keepVersions=2; has a C@30
done recover adopt kept=[B@20{stage=w} A@10{stage=x} Z@35{stage=y isTakenBack=true}]
skip 70s; versions; put a D@40; versions
----
  /history/site/a versions.image=[C Z B A]
  /history/site/a versions.image=[D C B]

# a version that is uploaded again is not taken back any more
keeps 3; put a A@10; put a B@20; put a A@21; put a B@30; put a C@40; marked
----
  /history/site/a versions.image=[C B A] versions.taken_back=[false false false]

# a version whose canary release has failed is taken back, also by a newer upload
begin keepVersions=2; has a B@20 canary={steps=[[n1]] retreat=null}; done recover adopt kept=[A@10{stage=x}]
gossip n1 Canary image=B timestamp=@20 failed=n1; put a C@30; marked
----
  /history/site/a versions.image=[C B A] versions.taken_back=[false true false]

# a rollback that needs space does not delete the version that it restores
keeps 5; three; skip 3s; done delete_old; space totalBytes=64MiB freeBytes=3MiB
upload a A@40; done put_promise; done load_index blocks=256; done prepare_stage pendingBytes=8MiB
done count_reclaimable bytes=8MiB; wait 1s; space totalBytes=64MiB freeBytes=3MiB
done load_index blocks=256; done prepare_stage pendingBytes=8MiB; versions
----
  /history/site/a versions.image=[C A]

# a rollback that the check hook refuses leaves the kept version unmarked, so later refusals do not evict it
define rejected: upload a $*; done put_promise load_index prepare_stage ready_stage list_changes; fail run_hook; done find_written put_mark abort
begin keepVersions=2 check=lint; has a C@30
done recover adopt kept=[B@20{stage=w} A@10{stage=x}]; wait 1s; done read_marks; skip 70s
rejected B@40; marked; rejected Z@50; marked
----
  /history/site/a versions.image=[C B A] versions.taken_back=[false false false]
  /history/site/a versions.image=[C Z B A] versions.taken_back=[false true false false]
