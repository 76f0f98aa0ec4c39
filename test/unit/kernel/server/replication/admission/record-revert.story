// A failed write of an upload record or a state file may have been partly applied, so the server reverts it.
define downloading: has a A@0; start; upload a B@1; done put_promise load_index

# restores the state file and the running download's upload record when a rollback cannot be written
downloading; upload a A@2; watch answer revert_records=[committed pending published resignedImages]; fail put_state io
----
  disk revert_records /site/a committed={state=A@0} pending={state=B@1 stage=stage-B mode=replace} published=A@0 resignedImages=[A]
  to c1: refused /site/a A io

# retries a failed revert with backoff until it succeeds
downloading; upload a C@2; watch revert_records=refusedStages log:disk_failed=what; fail put_promise io
fail revert_records io; wait 5s until=revert_records; fail revert_records io; wait 5s until=revert_records
done revert_records; wait 2min
----
  log disk_failed what=store
  disk revert_records /site/a refusedStages=[stage-C]
  log disk_failed /site/a what=revert_records
  after 1s: disk revert_records /site/a refusedStages=[stage-C]
  after 2s: disk revert_records /site/a refusedStages=[stage-C]

# does not revert when the disk rejects the upload before writing anything
start; upload a A@0; watch revert_records; fail put_promise already_exists; wait 5s
----
  nothing

# delays a revert until a write in flight has finished, and includes that write's result
downloading; upload a C@2; fail put_promise io; fail revert_records io; watch revert_records=pending; upload a D@3; wait 5s
----
  nothing
done put_promise; wait 2s
----
  after 1s: disk revert_records /site/a pending={state=D@3 stage=stage-D mode=replace}

# starts another revert when a second write fails during the first revert
downloading; upload a C@2; fail put_promise io; upload a D@3; fail put_promise io; watch revert_records=refusedStages; done revert_records
----
  disk revert_records /site/a refusedStages=[stage-C stage-D]

# does not abort a download whose upload record is missing while the revert keeps failing
downloading; upload a A@2; fail put_state no_space; always revert_records: fail revert_records no_space
always commit: fail commit stage_incomplete
always load_index: done load_index
always prepare_stage: done prepare_stage
watch log:download_aborted log:download_done; wait 1min; count commit
----
  commit: 9 so far
always revert_records: done revert_records
always commit: done commit
wait 20s
----
  after 5s: log download_done /site/a B
