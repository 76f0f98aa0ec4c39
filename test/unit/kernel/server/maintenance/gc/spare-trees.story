// Spare trees: which replaced tree is recycled as the next stage, and when the server discards its spare trees.
// After a commit, the replaced tree has the name of the new version's stage, so `stage-B` holds the tree that B
// replaced.
define server: start oldTreeGraceMs=2s spareEntriesMin=2 $*; wait 1s; always put_mark: done put_mark
define checked: server check=lint; done read_marks
define begins: upload a $*; done put_promise load_index
define two: put a A@0; skip 2s; put a B@10; skip 2s; done trim_spare
define deleted: wait 1s; watch delete_old=stage; open delete_old
define next: watch prepare_stage=heritage; begins $*; watch
define check: done prepare_stage ready_stage list_changes run_hook find_written $*

# trims a replaced tree after its grace period, recycles it for the next stage, then deletes the remainder
server; two; deleted // The first upload replaced nothing.
----
  open: delete_old /site/a stage=stage-A
watch prepare_stage=heritage delete_old=stage commit=inherited; begins C@20; wait 1s; done prepare_stage
----
  disk prepare_stage /site/a C heritage={present={image=B ages=[200 200]} spare={stage=stage-B behind=1 stamps=[2]}}
  after 1s: disk delete_old /site/a stage=stage-B
  disk commit /site/a C inherited={ages=[200 200] stamps=[1] settled=[0 1]}

# does not recycle a replaced tree during its grace period
server; put a A@0; skip 2s; put a B@10; next C@20
----
  disk prepare_stage /site/a C heritage={present={image=B ages=[200 200]} spare=null}

# does not track file generations for small images or in append-only directories
server spareEntriesMin=3; watch commit=inherited; put a A@0
server appendOnly=true; watch commit=inherited; put a A@0 append=true
----
  disk commit /site/a A (no inherited) (2 times)

# recycles the version that drops out of the history, but does not use it for a rollback
define four: server keepVersions=2; always trim_spare: done trim_spare
four; repeat 4: put a I%@%0; skip 2s
watch prepare_stage=[kept heritage] commit=comeback; begins C@50; done prepare_stage
----
  disk prepare_stage /site/a C kept=stage-D heritage={present={image=D ages=[200 200]} spare=null}
  disk commit /site/a C comeback={kept=stage-D hidden=[stage-D stage-C stage-B]}
four; repeat 4: put a I%@%0; skip 2s
next E@50
----
  disk prepare_stage /site/a E heritage={present={image=D ages=[200 200]} spare={stage=stage-B behind=3 stamps=[2]}}

# keeps the older tree for one more grace period when two replaced trees expire between uploads
server; put a A@0; skip 2s; put a B@10; put a C@20; skip 2s; deleted
----
  open: delete_old /site/a stage=stage-A
wait 1s
----
  after 1s: disk delete_old /site/a stage=stage-B

# deletes a spare tree that cannot be trimmed
server; put a A@0; skip 2s; put a B@10; skip 2s; fail trim_spare; deleted; next C@20
----
  open: delete_old /site/a stage=stage-A, delete_old /site/a stage=stage-B
  disk prepare_stage /site/a C heritage={present={image=B ages=[200 200]} spare=null}

# recycles the stage of a superseded download for the newer version
server; two; begins C@20; done prepare_stage missing=all; next D@30
----
  disk prepare_stage /site/a D heritage={present={image=B ages=[200 200]} spare={stage=stage-C behind=0 stamps=[1]}}

# forgets file generations after a failed commit, and does not recycle the replaced tree
server; two; begins C@20; done prepare_stage; watch commit=inherited; fail commit; wait 1s; done recover_path; skip 2s; deleted
----
  open: delete_old /site/a stage=stage-A, delete_old /site/a stage=stage-B, delete_old /site/a stage=stage-C

# deletes both the spare tree and the replaced tree when an image is repaired
server; two; upload a B@10; done put_state scrub_shape wrong="/file differs"; watch prepare_stage=heritage
done put_promise load_index prepare_stage commit; skip 2s; deleted
----
  disk prepare_stage /site/a B (no heritage)
  open: delete_old /site/a stage=stage-A, delete_old /site/a stage=stage-B, delete_old /site/a stage=stage-B2

# does not recycle any files when the current version may be damaged
server readAtOnceBlocks=0; two; upload a B@10; done put_state scrub_shape; next C@20
----
  disk prepare_stage /site/a C (no heritage)

# does not recycle any files while the current version is being verified for an uploader
server; two; upload a B@10; done put_state; next C@20
----
  disk prepare_stage /site/a C (no heritage)

# recycles a tree that passed the check hook for a later version
checked; begins A@0; check; done commit; skip 2s; begins B@10; check; done commit; skip 2s; done trim_spare
next C@20; watch ready_stage=inherited; done prepare_stage
----
  disk prepare_stage /site/a C heritage={present={image=B ages=[200 200]} spare={stage=stage-B behind=1 stamps=[2]}}
  disk ready_stage /site/a C inherited={ages=[200 200] stamps=[1] settled=[]}

# deletes a stage that the check hook modified, and does not recycle any files for the next version
checked; begins A@0; check; done commit; skip 2s; begins B@10; check; done commit; skip 2s; done trim_spare
watch abort=[stage isKept]; begins C@20; check files=[/file]; next D@30
----
  disk abort /site/a stage=stage-C (no isKept)
  disk prepare_stage /site/a D (no heritage)

# deletes the spare tree before any retained version when disk space is low
server keepVersions=1; repeat 3: put a I%@%0; skip 2s
done trim_spare; space root=null freeBytes=1; deleted; page /history/site/a versions.image
----
  open: delete_old /site/a stage=stage-A, delete_old /site/a stage=stage-B
  /history/site/a versions.image=[C B]

# deletes the spare tree when its directory is removed from the configuration
server; two; config; deleted
----
  open: delete_old /site/a stage=stage-A, delete_old /site/a stage=stage-B
