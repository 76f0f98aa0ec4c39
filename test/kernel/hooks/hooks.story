// When commands of the operator run, what is written down of them, and what others hear.
define restarted: start $*; wait 1s
define hooked: restarted $*; done read_marks
define arrive: upload a $*; done put_promise load_index prepare_stage
define check: done ready_stage at=@5; done list_changes
define pass: done run_hook find_written

# a check sees the complete tree, and its commit follows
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

# a refused version is written down before it is given up, and only a newer one is taken again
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

# a version into which its check has written is refused once, and images that share its files are mended
define writes: has a B@-1; hooked check=lint; arrive A@0; check; $* run_hook
define told: watch put_mark=mark receipts; done find_written files=[/log]; done put_mark abort
define mended: watch find_written=[stage since] put_promise problems=what; open find_written; done find_written files=[/log]
writes done; told
----
  disk put_mark /site/a mark={owed=[] refused=A@0{why="the hook modified the version's files (log)"} failed=null}
  to c1: AbortedImage /site/a A check_changed
mended
----
  problem: hooks of /site/a: the `check` hook rejected 00000000: the hook modified the version's files (log); deploy a corrected version, or fix the server and run `ciruela release retry`
  open: find_written /site/a B stage=null since=@0
  disk put_promise /site/a B@-1
  problem: damage of /site/a: the stored version is damaged, the `check` hook modified log: the server downloads it again as soon as a peer has it; change the hook so that it writes elsewhere

# the same holds for a check that has refused, or has not come to its end
define writes: has a B@-1; hooked check=lint; arrive A@0; check; fail run_hook $*
define mended: watch receipts; done find_written files=[/log]; done put_mark abort find_written files=[/log]; open put_promise
writes refused; mended; page /history/site/a refused; page /status/ problems.about
----
  to c1: AbortedImage /site/a A check_changed
  open: put_promise /site/a B@-1
  /history/site/a refused=A@0
  /status/ problems.about=["hooks of /site/a" "damage of /site/a"]
writes failed; mended; page /history/site/a refused; page /status/ problems.about
----
  to c1: AbortedImage /site/a A check_changed
  open: put_promise /site/a B@-1
  /history/site/a refused=A@0
  /status/ problems.about=["hooks of /site/a" "damage of /site/a"]

# files that a check has written before the server ends it are found before its tree is deleted
has a B@-1; hooked check=lint; arrive A@0; check; watch find_written=stage delete_old=stage problems
arrive C@1; repeat 2: done find_written files=[/log]
----
  disk find_written /site/a A stage=stage-A
  disk delete_old /site/a stage=stage-A
  disk find_written /site/a B stage=null
  problem: damage of /site/a

# a tree that cannot be looked at after its check is compared again by the commit
hooked check=lint; arrive A@0; check; watch commit=isReady
done run_hook; fail find_written
----
  disk commit /site/a A (no isReady)

# a version that another one supersedes is checked no longer
hooked check=lint; watch run_hook end_hook commit
arrive A@0; check; arrive B@1
----
  run check /site/a A
  end_hook
always find_written: done find_written
done ready_stage; fail run_hook; done list_changes run_hook // the refusal is too late for A, and says nothing of B
----
  run check /site/a B
  disk commit /site/a B

# a version counts as received when its command has ended, and that is on the disk
hooked after=reload; watch commit=mark run_hook=stage receipts
arrive A@0; done commit list_changes run_hook
----
  disk commit /site/a A mark={owed=[A@0{old=null}] refused=null failed=null}
  run after /site/a A stage=null
done put_mark
----
  to c1: ReceivedImage /site/a A

# a start runs the command that was cut off: none that has ended, and none for a version that has gone
define owing: has a A@0; restarted after=reload; watch run_hook=old; done read_marks owed=[$*]; always list_changes: done list_changes
owing A@0{old=B}
----
  run after /site/a A old=B
owing; owing B@0{old=null}
----
  nothing

# of versions in quick succession the last one has its command run
hooked after=reload; watch run_hook=old
put a A@0; done list_changes; put a B@1; put a C@2; done run_hook list_changes
----
  run after /site/a A old=null
  run after /site/a C old=A

# a version that comes back during its own command is compared with the skipped one
hooked after=reload; watch run_hook=old
put a A@0; done list_changes; put a B@1; put a A@2; done run_hook list_changes
----
  run after /site/a A old=null
  run after /site/a A old=B

# a command that ends with its directory counts as not run
hooked after=reload; put a A@0; done list_changes; watch put_mark log:config_changed
config; fail run_hook failed
----
  log config_changed

# until a start knows which commands have ended, no client hears of an image
has a A@0; restarted after=reload; watch receipts
upload a A@0
----
  nothing
done read_marks
----
  to c1: ReceivedImage /site/a A

# until a start knows which commands have ended, no new version takes its name
has a A@0; restarted after=reload; watch commit=mark
arrive B@1; done ready_stage
----
  nothing
done read_marks owed=[A@0{old=null}]
----
  disk commit /site/a B mark={owed=[A@0{old=null} B@1{old=null}] refused=null failed=null}

# a refused version stays refused when an older one comes after it
restarted check=lint; done read_marks refused=B@1; arrive A@0; check; watch commit=mark
pass; page /status/ problems.what
----
  disk commit /site/a A mark={owed=[] refused=B@1 failed=null}
  /status/ problems.what=["the `check` hook rejected 00000000; deploy a corrected version, or fix the server and run `ciruela release retry`"]

# a client whose version is replaced while its command runs hears of that at once
hooked after=reload; put a A@0; done list_changes; watch receipts
put a B@5
----
  to c1: AbortedImage /site/a A superseded_by_newer

# a client that waits for other servers hears that its version was replaced here
start; watch receipts
put a A@0; put a B@5
----
  to c1: ReceivedImage /site/a A
  to c1: AbortedImage /site/a A superseded_by_newer
  to c1: ReceivedImage /site/a B

# a client hears of a failed command before the disk has written that down
hooked after=reload; put a A@0; done list_changes; watch receipts
fail run_hook
----
  to c1: ReceivedImage /site/a A

# after a restart the page still tells of a refused version and of a failed command
define marked: has a A@0; restarted check=lint after=reload; watch problems=what; done read_marks $*
marked refused=B@5{why="exit code 1: line 3"}
marked refused=B@5 // an older release has written no reason
marked failed=A@0{why="exit code 2"}
----
  problem: hooks of /site/a: the `check` hook rejected 00000000: exit code 1: line 3; deploy a corrected version, or fix the server and run `ciruela release retry`
  problem: hooks of /site/a: the `check` hook rejected 00000000; deploy a corrected version, or fix the server and run `ciruela release retry`
  problem: hooks of /site/a: the `after` hook failed for 00000000: exit code 2; deploy a corrected version, or fix the server and run `ciruela release retry`

# another check may take the version that the one before has refused
has a A@0; restarted check=lint; done read_marks refused=B@5; watch put_mark=mark problems
config site check=lint; page /history/site/a refused
----
  problem: hooks of /site/a
  /history/site/a refused=B@5
config site check=mended; page /history/site/a refused
----
  disk put_mark /site/a mark={owed=[] refused=null failed=null}
  problem over: hooks of /site/a
  /history/site/a refused=null

# a version that is signed again has its failed command run once more, and counts as received after that
has a A@0; restarted after=reload; done read_marks failed=A@0{why="exit code 1"}; watch receipts GetIndexAt=isOwing problems
upload a A@5; done put_state put_mark list_changes
send c1 GetIndexAt; done read_index bytes=1 // a client that compares the index itself waits as well
----
  problem: hooks of /site/a
  problem over: hooks of /site/a
  to c1: answer GetIndexAt isOwing=true
done run_hook
----
  nothing
done put_mark
----
  to c1: ReceivedImage /site/a A

# a client hears what the check of another server has said, also where a shorter message has come first
define round: gossip n1 complete={/site/a=A} features=all
define report: gossip n1 Complete image=A hooks={check=passed after=null how="" output=""}
start; connect c1 offer=all; put a A@0; watch ReceivedImage=[machine hooks]
round // the report of the hooks is on its way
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
