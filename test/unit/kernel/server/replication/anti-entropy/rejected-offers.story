// @module-tag ci
// When this server cannot accept a peer's image, it reports the reason to the operator without flooding the log.
define offered: start peers=1 $*; watch problems=what log:problem; lists n1 a=A@0; every 10s: lists n1 a=A@0
define refuses: always verify: done verify; fail put_promise $*
define denies: always verify: fail verify

# reports a disk's rejection once with a suggested fix, and retries the image with increasing backoff
define hour: offered appendOnly=true; refuses $*; wait 1h step=30s; count log:upload_refused; then
define then: always verify; wait 150s step=30s; done verify put_promise; page /status/ downloads
hour not_a_directory
----
  log problem
  problem: download /site/a: other servers have this version, but this server cannot store it: found a file or symbolic link where a directory is expected (not_a_directory); move it away; the server retries automatically
  log:upload_refused: 33 so far
  problem over: download /site/a
  /status/ downloads=1
hour missing
----
  log problem
  problem: download /site/a: other servers have this version, but this server cannot store it: the file or directory does not exist (missing); restore it, or mount its file system; the server retries automatically
  log:upload_refused: 33 so far
  problem over: download /site/a
  /status/ downloads=1
hour images_of_other_levels
----
  log problem
  problem: download /site/a: other servers have this version, but this server cannot store it: versions stored before num-levels was changed occupy this path (images_of_other_levels); restore the previous num-levels, or move their state files out of the database; the server retries automatically
  log:upload_refused: 33 so far
  problem over: download /site/a
  /status/ downloads=1
hour not_permitted
----
  log problem
  problem: download /site/a: other servers have this version, but this server cannot store it: permission denied (not_permitted); give the server's user read and write access; the server retries automatically
  log:upload_refused: 33 so far
  problem over: download /site/a
  /status/ downloads=1
hour already_exists
----
  log problem
  problem: download /site/a: other servers have this version, but this server cannot store it: a directory that Ciruela did not create already exists at the path (already_exists); move it away, or unmount it if it is a mount point; the server retries automatically
  log:upload_refused: 33 so far
  problem over: download /site/a
  /status/ downloads=1

# keeps a single problem open when a peer gossips the base directory only rarely
define seldom: offered; watch problems log:problem; refuses missing; every $*: lists n1 a=A@0
seldom 100s; wait 2h step=50s
----
  log problem
  problem: download /site/a
seldom 10min; wait 2h step=50s
----
  log problem
  problem: download /site/a

# updates the problem immediately when the disk fails for a different reason
offered; refuses missing; refuses not_permitted; watch problems=what; wait 10s
----
  log problem
  problem: download /site/a: other servers have this version, but this server cannot store it: the file or directory does not exist (missing); restore it, or mount its file system; the server retries automatically
  after 10s: problem: download /site/a: other servers have this version, but this server cannot store it: permission denied (not_permitted); give the server's user read and write access; the server retries automatically

# clears the problem when no peer offers the image any more
define gone: offered appendOnly=true; watch problems; done verify; fail put_promise $*; every 10s: lists n1
gone missing; wait 26min step=1min
----
  problem: download /site/a
  after 25min: problem over: download /site/a
gone already_exists; wait 26min step=1min
----
  problem: download /site/a
  after 25min: problem over: download /site/a

# reports the image when the disk is full, so that watchers try another server, but does not back off
offered; done verify; fail put_promise no_space; watch verify problems; every 1s: lists n1 a=A@0
wait 2s
----
  log problem
  problem: download /site/a: other servers have this version, but this server cannot store it: the disk is full (no_space); free up disk space, inodes or quota; the server retries automatically
  after 1s: verify

# suggests a retired-keys line with a future expiry date when no key matches a peer's version
offered; denies; wait 2s
----
  log problem
  problem: upload-keys of site: /site/a: another server has a version signed on 2023-11-14 22:13 UTC, but not by any key that was valid on this server at that time: if you removed the key, and it was not stolen, add it to retired-keys/master.key (or to retired-keys/NAME.key if it was in keys/NAME.key) as: expiry-time="20231115Z" ssh-ed25519 AAAA...; if it was stolen, deploy a trusted copy with a current key; otherwise give all servers the same keys and upload-keys

# names an image that a peer still has when several images have no valid signature
start peers=1; watch problems log:problem; denies; lists n1 a=A@0 b=B@0; wait 2s; page /status/ problems.what
every 10s: lists n1 b=B@0
wait 1h step=30s; page /status/ problems.what
----
  log problem
  problem: upload-keys of site
  /status/ problems.what=["/site/a: another server has a version signed on 2023-11-14 22:13 UTC, but not by any key that was valid on this server at that time: if you removed the key, and it was not stolen, add it to retired-keys/master.key (or to retired-keys/NAME.key if it was in keys/NAME.key) as: expiry-time=\"20231115Z\" ssh-ed25519 AAAA...; if it was stolen, deploy a trusted copy with a current key; otherwise give all servers the same keys and upload-keys"]
  after 1530s: log problem
  /status/ problems.what=["/site/b: another server has a version signed on 2023-11-14 22:13 UTC, but not by any key that was valid on this server at that time: if you removed the key, and it was not stolen, add it to retired-keys/master.key (or to retired-keys/NAME.key if it was in keys/NAME.key) as: expiry-time=\"20231115Z\" ssh-ed25519 AAAA...; if it was stolen, deploy a trusted copy with a current key; otherwise give all servers the same keys and upload-keys"]

# clears the problem as soon as a valid version of the path is committed
start peers=1; watch problems; lists n1 a=A@0; fail verify; wait 2s
upload a B@1s; done put_promise load_index prepare_stage commit; wait 2s
----
  problem: upload-keys of site
  problem over: upload-keys of site

# verifies a rejected image again after the keys change
offered; watch problems; fail verify; wait 2s; keys 2; watch problems verify; every 1s: lists n1 a=A@0
wait 2s
----
  problem: upload-keys of site
  problem over: upload-keys of site
  after 1s: verify

# reports a peer with a different num-levels once, until no peer lists those images
start peers=1 numLevels=2; watch problems=what log:problem; every 10s: lists n1 a=A@0
wait 1h step=30s
----
  after 30s: log problem
  after 30s: problem: num-levels of site: 10.0.0.1:24783 stores this base directory with num-levels 1, but this server uses 2, so its versions are not replicated: use the same num-levels on all servers
every 10s; wait 26min step=1min
----
  after 25min: problem over: num-levels of site

# reports no problem when an additional signature of a committed image cannot be written
define unwritten: has a A@-1s; offered; done verify; fail put_state $*; watch problems verify; every 1s: lists n1 a=A@0
unwritten read_only; wait 1min
unwritten missing; wait 1min
----
  nothing

# limits the number of problems when an unavailable disk rejects hundreds of offered images
start peers=1; refuses missing; every 1s: lists n1 v1..300=A@0
wait 3s; page /status/ problems.length; count log:problem
----
  /status/ problems.length=100
  log:problem: 100 so far

# reports a single problem per directory however many invalidly signed images a peer lists
start peers=1; watch problems log:problem; denies; every 10s: lists n1 made-up-1..50=A@0
wait 26min step=1min
----
  after 1min: log problem
  after 1min: problem: upload-keys of site
every 10s; wait 26min step=1min
----
  after 25min: problem over: upload-keys of site
