// Directory scans: the loaded state, log events and problems, and the conditions for a rescan.
define problems: page /status/ problems.what
define unread: done adopt unread=true checks=[{what="/site: io (open_directory: EIO)" check={kind=readable base="/site"}}]
define partly: begin $*; done recover; has a A@0; unread; repeat 4: wait 5s step=500ms until=adopt; has a A@0; unread
define readable: wait 2s until=check_start; done check_start

# logs an unclean shutdown only if there are images to verify
define starts: begin; watch log:last_run_cut=images log:recovered=[images downloads] log:image_missing; done recover wasClean=$*; done adopt
starts false; has a A@0; starts true; has a A@0 missing=true; has b null promised=B@0; starts false
----
  log recovered images=0 downloads=0
  log recovered images=1 downloads=0
  log image_missing /site/a A
  log last_run_cut images=2
  log recovered images=2 downloads=1

# logs why start-up failed, and ignores a failure during shutdown
begin; watch log:start_failed=[code detail] failed adopt; fail recover io EIO; config other; wait 1s
----
  log start_failed code=io detail=EIO
  failed
begin; stop; watch log:start_failed failed; fail recover
----
  nothing

# logs how many directories a reload adds and removes
start other site; watch log:config_changed=[directories added removed] log:directory_added=[directory images]
config site new; has /new/a A@0; done adopt; config site new numLevels=2; done adopt; config
----
  log config_changed directories=2 added=1 removed=1
  log directory_added directory=new images=1
  log config_changed directories=2 added=1 removed=1
  log directory_added directory=site images=0
  log config_changed directories=0 added=0 removed=2

# a reload keeps or removes a directory during its rescan
partly; readable; wait 20s until=adopt; watch log:config_changed=[added removed]; config site; config
----
  log config_changed added=0 removed=0
  log config_changed added=0 removed=1

# lists a directory during its rescan, and decides an upload only afterwards
partly; readable; wait 20s until=adopt; watch GetBaseDir=listing answer put_promise; send c1 GetBaseDir; upload b B@1; upload c C@1 by=c2
----
  to c1: answer GetBaseDir listing=[[a A@0]]
has a A@0; has b D@2; done adopt
----
  to c1: refused /site/b B taken_back
  disk put_promise /site/c C@1

# keeps checking an unreadable path that is deployed again, so that the rescan still follows
define badstate: has a null published=A@0; done adopt unread=true checks=[{what="/site/a: io (open_file: EIO)" check={kind=readable base="/site"}}]
begin; done recover; badstate; repeat 4: wait 5s step=500ms until=adopt; badstate
problems; put a B@1; problems
----
  /status/ problems.what=["io (open_directory: EIO)" "io (open_file: EIO)"] (2 times)
always delete_old: done delete_old
watch adopt; readable; wait 20s
----
  after 7s: disk adopt site

# reports an unreadable base directory once, and not its paths as deleted
begin; done recover; has a A@0 missing=true; unread; repeat 4: wait 5s step=500ms until=adopt; has a A@0 missing=true; unread
fail put_promise io; page /status/ problems.about
----
  /status/ problems.about=["start: /site"]

# does not rule out files at a path that the scan may have missed
partly; page /history/site/b/ records.may_have_files
----
  /history/site/b/ records.may_have_files=true

# keeps its paths and repeats a rescan that fails
partly; readable; wait 20s until=adopt; watch adopt put_promise; upload b B@1; fail adopt io; page /status/ images
watch adopt; done put_promise load_index prepare_stage commit; wait 5s; done delete_old; wait 20s
----
  disk put_promise /site/b B@1
  /status/ images=1
  after 3s: disk adopt site

# ends the restore of a path that the rescan finds intact
begin; done recover; has a A@0 missing=true; unread; repeat 4: wait 5s step=500ms until=adopt; has a A@0 missing=true; unread
done put_promise load_index prepare_stage missing=all; readable; wait 20s until=abort; open abort adopt
done abort; has a A@0; done adopt; page /status/ images problems; page /confirmation/site/a/ image
----
  open: abort /site/a
  /status/ images=1 problems=[]
  /confirmation/site/a/ image=A

# recovers a path before it resumes an upload that start-up could not examine
has a A@0 missing=true promised=B@1 isUnrecovered=true; start; watch recover_path load_index log:download_done; wait 1s; fail recover_path io; wait 2s; done recover_path
----
  after 1s: disk recover_path /site/a B (2 times)
  log download_done /site/a B

# confirms a tree with another time only after a scrub has identified it
has a A@0 isOther=true; start; page /confirmation/site/a/ image
always scrub_shape: done scrub_shape
always scrub_blocks: done scrub_blocks
wait 5s; page /confirmation/site/a/ image
----
  /confirmation/site/a/ image=null
  /confirmation/site/a/ image=A

# marks an unidentified tree in the listing, and reads all such trees without waiting for gossip rounds
has a A@0 isOther=true; has b B@0 isOther=true; has c C@0 isOther=true; start; page /list-dir/site a.verifying c.verifying
always scrub_shape: done scrub_shape
always scrub_blocks: done scrub_blocks
wait 1500ms; page /confirmation/site/a/ image; page /confirmation/site/c/ image
----
  /list-dir/site a.verifying=true c.verifying=true
  /confirmation/site/a/ image=A
  /confirmation/site/c/ image=C

# reports the trees that are still unidentified after a minute, until the scrub has read them
has a A@0 isOther=true; has b B@0 isOther=true; has c C@0; start peers=0; watch problems=what; wait 65s
----
  after 1min: problem: verification of site: 2 of the paths in /srv/site may hold another version than the database records, as after a restore, and cannot be confirmed until they have been read: wait, or deploy a path again to verify it at once
done scrub_shape
always scrub_shape: done scrub_shape
always scrub_blocks: done scrub_blocks
wait 15s
----
  after 5s: problem over: verification of site

# resumes a pending upload unless it is older than the committed version
has a A@5 promised=B@4; has b A@5 promised=A@5; has c A@5 promised=C@6; start; open
----
  open: abort /site/a, load_index A, load_index C

# resumes a removal only if the tombstone covers the stored version and no upload is pending
has a A@5 floor=A@5{removing=true}; has b A@6 floor=A@5{removing=true}; has c A@5 floor=A@5{removing=true} promised=C@6; start; wait 1s; open recover_path load_index
----
  open: load_index C, recover_path /site/a

# distinguishes a removed version that has reappeared from an older one
has a A@5 floor=A@5; has b A@4 floor=A@5; has c A@6 floor=A@5; start; problems
----
  /status/ problems.what=["a removed version has reappeared on the disk: deploy it again to keep it, or delete it" "a version older than the removed one has reappeared on the disk: deploy it again to keep it, or delete it"]

# reports a lost version unless a stored version, a tombstone or a pending upload accounts for it
has a A@5 published=A@5; has b null floor=A@5 published=A@5; has c null promised=A@5 published=A@5; start; problems
----
  /status/ problems.what=[]
has a null published=A@5; start; problems; has a B@4 published=A@5; start; problems
----
  /status/ problems.what=["the state file of the last deployed version, 00000000 signed at 2023-11-14T22:13:20.005Z, is missing: the server downloads that version or a newer one from a peer; if no peer has it, deploy it again"]
  /status/ problems.what=["the version on the disk is older than the last deployed version, 00000000 signed at 2023-11-14T22:13:20.005Z: the server downloads that version or a newer one from a peer; if no peer has it, deploy it again"]

# counts the missing paths of each directory, without pending uploads and tombstones
has a A@0 missing=true; has b null floor=B@0; has c null promised=C@0; has /other/a A@0; start other site; problems
----
  /status/ problems.what=["1 of 1 paths are missing from /srv/site: the server downloads them again from its peers; if the file system is not mounted, stop the server, mount it and start the server again"]

# keeps a problem and its check from an earlier scan, and collects no indexes after an incomplete one
begin; done recover; watch log:looks_again=ms check_start list_index_folders problems=what
done adopt unread=true complete=false problems=["/site/x: stuck"] checks=[{what="/site/x: stuck" check={kind=leftover}} {what="/site: io" check={kind=readable base="/site"}}]
wait 1s until=adopt; done adopt; wait 5s; done check_start; skip 2d; wait 1s
----
  log looks_again ms=500
  problem: start: /site/x: stuck
  after 1s: disk check_start
  problem over: start: /site/x

# rescans a readable directory after eight seconds, without repeating its check
partly; readable; watch adopt check_start; wait 20s
----
  after 7s: disk adopt site

# does not rescan a directory that serves images until it is readable
partly; watch adopt; wait 20s
----
  nothing

# postpones a rescan while an upload is verified or fetched
partly; readable; watch adopt; upload b B@0 verify=false; wait 10s; done verify put_promise load_index prepare_stage missing=all; wait 10s
----
  nothing

# rescans a directory while another one has uploads
partly; config other site; done adopt; readable; watch adopt; upload /other/b B@0; done put_promise; upload /other/c C@0 verify=false; wait 10s
----
  after 7s: disk adopt site

# deletes the spare trees of a directory before it rescans it
partly spareEntriesMin=2 oldTreeGraceMs=1s; put a B@1; put a C@2; wait 2s; done delete_old trim_spare; readable
watch adopt delete_old=stage; wait 10s; done delete_old; wait 2s
----
  after 7s: disk delete_old /site/a stage=stage-C
  after 1s: disk adopt site

# reports the names in upload-keys that have no key file, until the keys or the configuration change
start uploadKeys=[ci ops]; watch problems=what; wait 1s; keys ci=[1]; wait 1s; config site uploadKeys=[ci.key]; wait 1s; config site uploadKeys=[ci]; wait 1s
----
  after 1s: problem: upload-keys of site: missing key file keys/ci.key, keys/ops.key: add the public key there, or remove its name from upload-keys in configs/site.yaml
  after 1s: problem: upload-keys of site: missing key file keys/ops.key: add the public key there, or remove its name from upload-keys in configs/site.yaml
  after 1s: problem: upload-keys of site: upload-keys in configs/site.yaml lists ci.key: write the name without the .key extension
  after 1s: problem over: upload-keys of site
