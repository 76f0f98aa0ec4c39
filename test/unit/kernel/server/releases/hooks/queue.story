// The hook queue's limits and error handling, and the reports of hook results.
define hooked: start $*; wait 1s; done read_marks
define arrive: upload $*; done put_promise load_index prepare_stage ready_stage
define reject: arrive $*; done list_changes; fail run_hook; done find_written put_mark abort
define modified: has a A@-1; hooked check=lint; arrive a B@0; done list_changes run_hook find_written files=[/log]; done put_mark abort

# runs at most four hooks at a time, and lists the pending ones
hooked after=reload; repeat 5: put p% A@0
count list_changes; done list_changes run_hook; count list_changes; page /status/ after_pending.path; page /history/site/p2 versions.after_pending
----
  list_changes: 4 so far
  list_changes: 5 so far
  /status/ after_pending.path=[/site/p2 /site/p3 /site/p4 /site/p5]
  /history/site/p2 versions.after_pending=[true]

# reports unreadable hook results, and reads them again in the next round
start after=reload; wait 1s; watch problems=what disk; fail read_marks io EIO; wait 2s; done read_marks; wait 2s
----
  problem: hooks of /site: cannot read the hook results from the database, so new versions are on hold: EIO
  after 1s: disk read_marks
  problem over: hooks of /site

# ignores the hook results of a directory that was removed during the read
start check=lint; wait 1s; config; watch problems; done read_marks refused=B@0
----
  nothing

# runs a hook with an empty list when the changed files cannot be listed
hooked after=reload; put a A@0; put b B@0; watch run_hook=changes; fail list_changes; done list_changes bytes=[7]
----
  run after /site/a A changes=[]
  run after /site/b B changes=[7]

# skips a hook that is unconfigured while its changed files are being listed
hooked after=reload; put a A@0; config site; watch run_hook receipts; done list_changes put_mark
----
  to c1: ReceivedImage /site/a A

# logs a failed write of a hook's result, and still sends the receipt
hooked after=reload; put a A@0; done list_changes; watch log receipts; done run_hook; fail put_mark
----
  log disk_failed /site/a
  to c1: ReceivedImage /site/a A

# cancels only the hooks of a removed directory
hooked other site after=reload; done read_marks; put /other/x A@0; put a B@0; put /other/y C@0; done list_changes list_changes
watch end_hook run_hook put_mark; config site after=reload; page /status/ after_pending.path; done list_changes run_hook run_hook
----
  end_hook
  /status/ after_pending.path=[/site/a]
  disk put_mark /site/a

# keeps a rejection across a reload that leaves the check hook unchanged
hooked check=lint; reject a B@0; watch put_mark problems; config site check=lint keepVersions=1; page overview refused; page /history/site/a refused
----
  problem: hooks of /site/a
  overview refused={/site/a=B@0}
  /history/site/a refused=B@0

# writes nothing for a path without a rejection when the check hook changes
hooked after=reload; put a A@0; watch put_mark; config site after=reload check=lint
----
  nothing

# does not persist a check hook that could not run, and reports it
hooked check=lint; arrive a B@0; done list_changes; page /downloading/ /site/a.is_checked
watch put_mark receipts problems log:hook_failed=hook; fail run_hook failed; done find_written
----
  /downloading/ /site/a.is_checked=true
  log hook_failed /site/a B hook=check
  to c1: AbortedImage /site/a B check_failed
  problem: hooks of /site/a

# does not rerun a failed after hook for the same timestamp, or once it is unconfigured
hooked after=reload; put a A@0; done list_changes; fail run_hook; done put_mark; watch put_mark list_changes
upload a A@0; done put_state; config site; upload a A@9; done put_state; page /history/site/a versions.after_failed
----
  /history/site/a versions.after_failed=[true]

# gossips the last three rejections to watching peers that support hooks
hooked check=lint; repeat 4: reject a I%@%0
gossip n1 watching=[/site/a] features=[hooks]; gossip n2 watching=[/site/a]; watch Refused; wait 1s
----
  after 1s: to n1: Refused /site/a D check_refused
  after 1s: to n1: Refused /site/a C check_refused
  after 1s: to n1: Refused /site/a B check_refused
upload a D@50; done put_promise; wait 1s // D is being downloaded again.
----
  after 1s: to n1: Refused /site/a C check_refused
  after 1s: to n1: Refused /site/a B check_refused

# gossips a new rejection at once, and at most eight per round
hooked check=lint peers=5; reject a A@0; gossip n1 n2 n3 n4 n5 watching=[/site/a /site/b] features=[hooks]; watch Canary // Gossip is counted only while some of it is watched.
reject b B@0; count Refused; wait 1s; count Refused
----
  Refused: 5 so far
  Refused: 13 so far

# scrubs a linked image that cannot be scanned after the check hook modified a file
modified; watch log:disk_failed scrub_shape; fail find_written; wait 1s
----
  log disk_failed /site/a
  after 1s: disk scrub_shape /site/a A

# does not repair a linked image that is unmodified or has been replaced
modified; watch log:image_damaged; done find_written
modified; config site; put a C@9; watch log:image_damaged; done find_written files=[/log]
----
  nothing
