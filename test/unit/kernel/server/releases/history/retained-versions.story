// Tests the retention of replaced versions (keep-versions). The history endpoint lists the current version first.
define keeps: start oldTreeGraceMs=2s keepVersions=$*
define versions: page /history/site/a versions.image
define marked: page /history/site/a versions.image versions.taken_back
define three: put a A@10; put a B@20; put a C@30

# retains the configured number of newest versions, and deletes the others
keeps 2; three; put a D@40; versions; watch delete_old=stage
skip 10s // The first upload replaced nothing, but its stage is deleted too.
----
  /history/site/a versions.image=[D C B]
  after 10s: disk delete_old /site/a stage=stage-A
  after 10s: disk delete_old /site/a stage=stage-B

# retains no versions when keep-versions is 0
keeps 0; watch keep_version; put a A@10; put a B@20; versions
----
  /history/site/a versions.image=[B]

# does not list an image twice when it becomes current again
keeps 5; put a A@1; put a B@2; put a A@3; put a B@4; versions
----
  /history/site/a versions.image=[B A]

# applies a lower keep-versions only after a minute, in case the configuration file is briefly missing
keeps 3; three; put a D@40; config site keepVersions=1
skip 50s; versions; skip 20s; versions
----
  /history/site/a versions.image=[D C B A]
  /history/site/a versions.image=[D C]

# limits images and retained versions together to keep-max-directories when auto-clean is enabled
keeps 5 autoClean=true keepMax=4 keepMin=1; put b Z@1; three; put a D@40; put a E@50; wait 1s; versions
----
  /history/site/a versions.image=[E D C]

# reports a full disk to doctor while it is still evicting versions
keeps 5; three; skip 3s; space root=null freeBytes=1; page /diagnostics/ directories.site.is_full
----
  /diagnostics/ directories.site.is_full=true

# evicts the older half of the versions when space is low, and rejects uploads only when none is left
keeps 5; three; put a D@40; put a E@50; skip 3s
repeat 4: space root=null freeBytes=1; versions; wait 1s
----
  /history/site/a versions.image=[E D C]
  /history/site/a versions.image=[E D]
  /history/site/a versions.image=[E] (2 times)
watch answer; upload b F@60
----
  to c1: refused /site/b F no_space

# drops a retained version whose record cannot be written
keeps 5; put a A@10; put a B@20; fail keep_version no_space; versions
----
  /history/site/a versions.image=[B]

# remembers an image's first signing time when it is restored or signed again
keeps 5; put a A@10; put a B@20; put a A@30; page /history/site/a versions.first.timestamp
watch put_state; upload a A@40
----
  /history/site/a versions.first.timestamp=[[@10] null]
  disk put_state /site/a A@40{first=@10}

# deletes the record of an expired version immediately, while its tree is still in the grace period
keeps 1; watch forget_version delete_old; three
----
  disk forget_version /site/a

# lists a version once when a power cut has left two records of it
begin keepVersions=5; has a B@2
done recover adopt kept=[A@1{stage=w} C@-3{stage=x} C@-9{stage=y} B@-5{stage=z}]; versions
----
  /history/site/a versions.image=[B A C]

# marks a rolled-back version, and evicts it first when a newer upload arrives
keeps 2; three; watch keep_version=isTakenBack
put a B@31; marked // A pre-signed rollback is dated 1 ms after the release.
----
  disk keep_version /site/a C@30 isTakenBack=true
  /history/site/a versions.image=[B C A] versions.taken_back=[false true false]
watch; put a D@40; versions
----
  /history/site/a versions.image=[D B A]

# retains the last rejected version in addition to the configured number, until a newer upload arrives
begin keepVersions=2; has a C@30
done recover adopt kept=[B@20{stage=w} A@10{stage=x} Z@35{stage=y isTakenBack=true}]
skip 70s; versions; put a D@40; versions
----
  /history/site/a versions.image=[C Z B A]
  /history/site/a versions.image=[D C B]

# clears the rolled-back flag when the version is uploaded again
keeps 3; put a A@10; put a B@20; put a A@21; put a B@30; put a C@40; marked
----
  /history/site/a versions.image=[C B A] versions.taken_back=[false false false]

# marks a version whose canary release failed as rolled back, even if a newer upload replaces it
begin keepVersions=2; has a B@20 canary={steps=[[n1]] retreat=null}; done recover adopt kept=[A@10{stage=x}]
gossip n1 Canary image=B timestamp=@20 failed=n1; put a C@30; marked
----
  /history/site/a versions.image=[C B A] versions.taken_back=[false true false]

# does not evict the version that a rollback is restoring when the rollback needs space
keeps 5; three; skip 3s; done delete_old; space totalBytes=64MiB freeBytes=3MiB
upload a A@40; done put_promise; done load_index blocks=256; done prepare_stage pendingBytes=8MiB
done count_reclaimable bytes=8MiB; wait 1s; space totalBytes=64MiB freeBytes=3MiB
done load_index blocks=256; done prepare_stage pendingBytes=8MiB; versions
----
  /history/site/a versions.image=[C A]

# does not flag a retained version when the check hook rejects a rollback to it, so that later rejections do not evict it
define rejected: upload a $*; done put_promise load_index prepare_stage ready_stage list_changes; fail run_hook; done find_written put_mark abort
begin keepVersions=2 check=lint; has a C@30
done recover adopt kept=[B@20{stage=w} A@10{stage=x}]; wait 1s; done read_marks; skip 70s
rejected B@40; marked; rejected Z@50; marked
----
  /history/site/a versions.image=[C B A] versions.taken_back=[false false false]
  /history/site/a versions.image=[C Z B A] versions.taken_back=[false true false false]
