// Hooks: when the `check` and `after` hooks run, which hook state is persisted, and how clients learn the results.
// The `mark` in disk requests is the hook state, and `owed` lists the versions whose `after` hook has yet to run.
define restarted: start $*; wait 1s
define hooked: restarted $*; done read_marks
define arrive: upload a $*; done put_promise load_index prepare_stage
define check: done ready_stage at=@5; done list_changes
define pass: done run_hook find_written

# runs the check hook on the complete stage, and commits when it passes
hooked check=lint; arrive A@0; watch run_hook=[stage old changes] commit=isReady receipts
done ready_stage list_changes bytes=[1 2]
----
  run check /site/a A stage=stage-A old=null changes=[1 2]
pass
----
  disk commit /site/a A isReady=true
done commit
----
  to c1: ReceivedImage /site/a A

# persists a rejection before aborting the upload, and checks the image again when it is signed again
hooked check=lint; arrive A@0; check; watch put_mark=mark run_hook receipts
fail run_hook; done find_written
----
  disk put_mark /site/a mark={owed=[] refused=A@0{why="exit code 1: line 3"} failed=null}
done put_mark; page /list-dir/site; done abort
page /metrics ciruela_paths_behind.samples.value; page overview paths refused
----
  to c1: AbortedImage /site/a A check_refused
  /list-dir/site null
  /metrics ciruela_paths_behind.samples.value=[1]
  overview paths={/site/a=null} refused={/site/a=A@0}
arrive A@1; check
----
  run check /site/a A

# rejects a version that the check hook modified, and repairs the images that share its files
define writes: has a B@-1; hooked check=lint; arrive A@0; check; $* run_hook
define told: watch put_mark=mark receipts; done find_written files=[/log]; done put_mark abort
define recovers: watch find_written=[stage since] put_promise problems=what; open find_written; done find_written files=[/log]
writes done; told
----
  disk put_mark /site/a mark={owed=[] refused=A@0{why="the hook modified the version's files (log)"} failed=null}
  to c1: AbortedImage /site/a A check_changed
recovers
----
  problem: hooks of /site/a: the `check` hook rejected 00000000: the hook modified the version's files (log); deploy a corrected version, or fix the server and run `ciruela release retry`
  open: find_written /site/a B stage=null since=@0
  disk put_promise /site/a B@-1
  problem: damage of /site/a: the stored version is damaged, the `check` hook modified log: the server downloads it again as soon as a peer has it; change the hook so that it writes elsewhere

# detects files modified by a check hook that rejected the version or did not finish
define writes: has a B@-1; hooked check=lint; arrive A@0; check; fail run_hook $*
define recovers: watch receipts; done find_written files=[/log]; done put_mark abort find_written files=[/log]; open put_promise
writes refused; recovers; page /history/site/a refused; page /status/ problems.about
----
  to c1: AbortedImage /site/a A check_changed
  open: put_promise /site/a B@-1
  /history/site/a refused=A@0
  /status/ problems.about=["hooks of /site/a" "damage of /site/a"]
writes failed; recovers; page /history/site/a refused; page /status/ problems.about
----
  to c1: AbortedImage /site/a A check_changed
  open: put_promise /site/a B@-1
  /history/site/a refused=A@0
  /status/ problems.about=["hooks of /site/a" "damage of /site/a"]

# looks for files modified by a cancelled check hook before deleting the stage
has a B@-1; hooked check=lint; arrive A@0; check; watch find_written=stage delete_old=stage problems
arrive C@1; repeat 2: done find_written files=[/log]
----
  disk find_written /site/a A stage=stage-A
  disk delete_old /site/a stage=stage-A
  disk find_written /site/a B stage=null
  problem: damage of /site/a

# verifies the stage again in the commit when it cannot be inspected after the check hook
hooked check=lint; arrive A@0; check; watch commit=isReady
done run_hook; fail find_written
----
  disk commit /site/a A (no isReady)

# cancels the check hook when its version is superseded
hooked check=lint; watch run_hook end_hook commit
arrive A@0; check; arrive B@1
----
  run check /site/a A
  end_hook
always find_written: done find_written
done ready_stage; fail run_hook; done list_changes run_hook // The late rejection of A does not affect B.
----
  run check /site/a B
  disk commit /site/a B

# sends the receipt only after the after hook has finished and its result is durable
hooked after=reload; watch commit=mark run_hook=stage receipts
arrive A@0; done commit list_changes run_hook
----
  disk commit /site/a A mark={owed=[A@0{old=null passed=false}] refused=null failed=null}
  run after /site/a A stage=null
done put_mark
----
  to c1: ReceivedImage /site/a A

# reruns an interrupted after hook at start-up, but not one that finished or whose version is gone
define owing: has a A@0; restarted after=reload; watch run_hook=old; done read_marks owed=[$*]; always list_changes: done list_changes
owing A@0{old=B}
----
  run after /site/a A old=B
owing; owing B@0{old=null}
----
  nothing

# skips the after hook of intermediate versions when several are committed in quick succession
hooked after=reload; watch run_hook=old
put a A@0; done list_changes; put a B@1; put a C@2; done run_hook list_changes
----
  run after /site/a A old=null
  run after /site/a C old=A

# passes the skipped version as the old one when a version is restored while its after hook is running
hooked after=reload; watch run_hook=old
put a A@0; done list_changes; put a B@1; put a A@2; done run_hook list_changes
----
  run after /site/a A old=null
  run after /site/a A old=B

# runs the after hook and sends the receipt when a recovery completes a failed commit
has a A@0; hooked after=reload; arrive B@1; fail commit; wait 1s; watch run_hook=old receipts
done recover_path list_changes
----
  run after /site/a B old=A
done run_hook put_mark
----
  to c1: ReceivedImage /site/a B

# finishes every pending after hook of a version that was restored twice before a restart
has a A@2; restarted after=reload; watch put_mark=mark
done read_marks owed=[A@0{old=null} A@2{old=B}]; done list_changes run_hook
----
  disk put_mark /site/a mark={owed=[] refused=null failed=null}

# does not record a result for a hook that is cancelled because its directory was removed
hooked after=reload; put a A@0; done list_changes; watch put_mark log:config_changed
config; fail run_hook failed
----
  log config_changed

# clears the hook problems of a directory that is removed
define removed: has a A@0; restarted after=reload; $*; page /status/ problems.about; config; page /status/ problems.about
removed done read_marks failed=A@0; removed fail read_marks
----
  /status/ problems.about=["hooks of /site/a"]
  /status/ problems.about=[]
  /status/ problems.about=["hooks of /site"]
  /status/ problems.about=[]

# sends no receipt after a restart until the hook state has been read
has a A@0; restarted after=reload; watch receipts
upload a A@0
----
  nothing
done read_marks
----
  to c1: ReceivedImage /site/a A

# commits no new version after a restart until the hook state has been read
has a A@0; restarted after=reload; watch commit=mark
arrive B@1; done ready_stage
----
  nothing
done read_marks owed=[A@0{old=null}]
----
  disk commit /site/a B mark={owed=[A@0{old=null} B@1{old=null passed=false}] refused=null failed=null}

# keeps a rejection on record when an older version is committed afterwards
restarted check=lint; done read_marks refused=B@1; arrive A@0; check; watch commit=mark
pass; page /status/ problems.what
----
  disk commit /site/a A mark={owed=[] refused=B@1 failed=null}
  /status/ problems.what=["the `check` hook rejected 00000000; deploy a corrected version, or fix the server and run `ciruela release retry`"]

# immediately notifies a client whose version is replaced while its after hook is running
hooked after=reload; put a A@0; done list_changes; watch receipts
put a B@5
----
  to c1: AbortedImage /site/a A superseded_by_newer

# notifies a client that is still waiting for other servers when its version is replaced here
start; watch receipts
put a A@0; put a B@5
----
  to c1: ReceivedImage /site/a A
  to c1: AbortedImage /site/a A superseded_by_newer
  to c1: ReceivedImage /site/a B

# sends the receipt for a failed after hook without waiting for the hook state to be written
hooked after=reload; put a A@0; done list_changes; watch receipts
fail run_hook
----
  to c1: ReceivedImage /site/a A

# still reports a rejected version and a failed after hook following a restart
define marked: has a A@0; restarted check=lint after=reload; watch problems=what; done read_marks $*
marked refused=B@5{why="exit code 1: line 3"}
marked refused=B@5 // Older releases did not record a reason.
marked failed=A@0{why="exit code 2"}
----
  problem: hooks of /site/a: the `check` hook rejected 00000000: exit code 1: line 3; deploy a corrected version, or fix the server and run `ciruela release retry`
  problem: hooks of /site/a: the `check` hook rejected 00000000; deploy a corrected version, or fix the server and run `ciruela release retry`
  problem: hooks of /site/a: the `after` hook failed for 00000000: exit code 2; deploy a corrected version, or fix the server and run `ciruela release retry`

# clears a rejection when the check hook's command changes
has a A@0; restarted check=lint; done read_marks refused=B@5; watch put_mark=mark problems
config site check=lint; page /history/site/a refused
----
  problem: hooks of /site/a
  /history/site/a refused=B@5
config site check=fixed; page /history/site/a refused
----
  disk put_mark /site/a mark={owed=[] refused=null failed=null}
  problem over: hooks of /site/a
  /history/site/a refused=null

# keeps reporting a failed after hook when the check hook rejects the next version
has a A@0; restarted check=lint after=reload; done read_marks failed=A@0
arrive B@5; done ready_stage list_changes; fail run_hook; watch problems=what; done find_written
----
  problem: hooks of /site/a: the `after` hook failed for 00000000; deploy a corrected version, or fix the server and run `ciruela release retry`
  problem: hooks of /site/a: the `check` hook rejected 00000000: exit code 1: line 3; deploy a corrected version, or fix the server and run `ciruela release retry`; the `after` hook failed for 00000000; deploy a corrected version, or fix the server and run `ciruela release retry`

# keeps reporting a failed after hook when a changed check hook clears a rejection
has a A@0; restarted check=lint after=reload; done read_marks refused=B@5 failed=A@0
config site check=fixed after=reload; page /status/ problems.about
----
  /status/ problems.about=["hooks of /site/a"]

# reruns a failed after hook when the version is signed again, and delays the receipt until it finishes
has a A@0; restarted after=reload; done read_marks failed=A@0{why="exit code 1"}; watch receipts GetIndexAt=isOwing problems
upload a A@5; done put_state put_mark list_changes
send c1 GetIndexAt; done read_index bytes=1 // A client that polls the index must wait too.
----
  problem: hooks of /site/a
  problem over: hooks of /site/a
  to c1: answer GetIndexAt isOwing=true
done scrub_shape scrub_blocks run_hook
----
  nothing
done put_mark
----
  to c1: ReceivedImage /site/a A

# forwards a peer's hook results to the client, even after forwarding a receipt without them
define round: gossip n1 complete={/site/a=A} features=all
define report: gossip n1 Complete image=A hooks={check=passed after=null how="" output=""}
start; connect c1 offer=all; put a A@0; watch ReceivedImage=[machine hooks]
round // The peer's hook report is still in flight.
----
  nothing
round
----
  to c1: ReceivedImage /site/a A machine=n1 (no hooks)
report
----
  to c1: ReceivedImage /site/a A machine=n1 hooks={check=passed after=null how="" output=""}
report; round
----
  nothing
