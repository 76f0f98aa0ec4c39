// Which replaced tree a new version is made of, and what makes a server forget them. The stage of a version has the tree that it replaced.
define server: start oldTreeGraceMs=2s spareEntriesMin=2 $*; wait 1s; always put_mark: done put_mark
define checked: server check=lint; done read_marks
define begins: upload a $*; done put_promise load_index
define two: put a A@0; skip 2s; put a B@10; skip 2s; done trim_spare
define deleted: wait 1s; watch delete_old=stage; open delete_old
define next: watch prepare_stage=heritage; begins $*; watch
define check: done prepare_stage ready_stage list_changes run_hook find_written $*

# a replaced tree is trimmed after its time, the next stage takes it, and its rest is deleted behind that request
server; two; deleted // the first upload has replaced nothing
----
  open: delete_old /site/a stage=stage-A
watch prepare_stage=heritage delete_old=stage commit=inherited; begins C@20; wait 1s; done prepare_stage
----
  disk prepare_stage /site/a C heritage={present={image=B ages=[200 200]} spare={stage=stage-B behind=1 stamps=[2]}}
  after 1s: disk delete_old /site/a stage=stage-B
  disk commit /site/a C inherited={ages=[200 200] stamps=[1] settled=[0 1]}

# a tree is not taken while its readers have time
server; put a A@0; skip 2s; put a B@10; next C@20
----
  disk prepare_stage /site/a C heritage={present={image=B ages=[200 200]} spare=null}

# a small image, and one in an append-only directory, has no lineage
server spareEntriesMin=3; watch commit=inherited; put a A@0
server appendOnly=true; watch commit=inherited; put a A@0 append=true
----
  disk commit /site/a A (no inherited) (2 times)

# with kept versions the spare is the one that goes, and a rollback knows it and leaves it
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

# of two trees that end between two versions the older one stays for one more time
server; put a A@0; skip 2s; put a B@10; put a C@20; skip 2s; deleted
----
  open: delete_old /site/a stage=stage-A
wait 1s
----
  after 1s: disk delete_old /site/a stage=stage-B

# a spare that cannot be trimmed is deleted
server; put a A@0; skip 2s; put a B@10; skip 2s; fail trim_spare; deleted; next C@20
----
  open: delete_old /site/a stage=stage-A, delete_old /site/a stage=stage-B
  disk prepare_stage /site/a C heritage={present={image=B ages=[200 200]} spare=null}

# the stage of a superseded download is the spare of the newer one
server; two; begins C@20; done prepare_stage missing=all; next D@30
----
  disk prepare_stage /site/a D heritage={present={image=B ages=[200 200]} spare={stage=stage-C behind=0 stamps=[1]}}

# after a failure nothing is settled, and the tree that is displaced then is no spare
server; two; begins C@20; done prepare_stage; watch commit=inherited; fail commit; wait 1s; done commit; skip 2s; deleted
----
  after 1s: disk commit /site/a C inherited={ages=[] settled=[] stamps=[]}
  open: delete_old /site/a stage=stage-A, delete_old /site/a stage=stage-B, delete_old /site/a stage=stage-C

# a repair deletes the spare and the tree that it displaces
server; two; upload a B@10; done put_state scrub_shape wrong="/file differs"; watch prepare_stage=heritage
done put_promise load_index prepare_stage commit; skip 2s; deleted
----
  disk prepare_stage /site/a B (no heritage)
  open: delete_old /site/a stage=stage-A, delete_old /site/a stage=stage-B, delete_old /site/a stage=stage-B2

# a version that replaces a suspect is linked and read
server readAtOnceBlocks=0; two; upload a B@10; done put_state scrub_shape; next C@20
----
  disk prepare_stage /site/a C (no heritage)

# a tree that has passed its check is the spare of a later one
checked; begins A@0; check; done commit; skip 2s; begins B@10; check; done commit; skip 2s; done trim_spare
next C@20; watch ready_stage=inherited; done prepare_stage
----
  disk prepare_stage /site/a C heritage={present={image=B ages=[200 200]} spare={stage=stage-B behind=1 stamps=[2]}}
  disk ready_stage /site/a C inherited={ages=[200 200] stamps=[1] settled=[]}

# after a check has written, its tree is deleted and the next version is linked and read
checked; begins A@0; check; done commit; skip 2s; begins B@10; check; done commit; skip 2s; done trim_spare
watch abort=[stage isKept]; begins C@20; check files=[/file]; next D@30
----
  disk abort /site/a stage=stage-C (no isKept)
  disk prepare_stage /site/a D (no heritage)

# when room gets short the spare goes first, and kept versions stay
server keepVersions=1; repeat 3: put a I%@%0; skip 2s
done trim_spare; space root=null freeBytes=1; deleted; page /history/site/a versions.image
----
  open: delete_old /site/a stage=stage-A, delete_old /site/a stage=stage-B
  /history/site/a versions.image=[C B]

# the spare of a directory that is not served any more is deleted
server; two; config; deleted
----
  open: delete_old /site/a stage=stage-A, delete_old /site/a stage=stage-B
