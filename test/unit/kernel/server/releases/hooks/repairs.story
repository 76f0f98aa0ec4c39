// The after hook runs again when a repair or a restore replaces the tree of the live version.
define switch: done put_promise load_index prepare_stage commit
define lost: has a A@0 missing=true; start after=test $*; wait 1s
define watching: watch run_hook=[old isRepair] problems=what receipts

# runs the hook after a restore, with every file as added
lost; done read_marks; switch; watching; done list_changes run_hook put_mark; page /status/ after_pending
----
  run after /site/a A old=null isRepair=true
  /status/ after_pending=[]

# holds a restore until the hook state has been read, and runs no check
lost check=lint; done put_promise load_index prepare_stage ready_stage; open commit; watching; done read_marks commit list_changes
----
  open: nothing
  problem: images of site: 1 of 1 paths are missing from /srv/site: the server downloads them again from its peers; if the file system is not mounted, stop the server, mount it and start the server again
  problem over: images of site
  run after /site/a A old=null isRepair=true

# reports a second background repair instead, and runs the hook when the version is signed again
lost; done read_marks repaired=A@0; switch; watching; open list_changes; upload a A@2; done put_state list_changes run_hook
----
  problem: hooks of /site/a: 00000000 was repaired more than once, so the services and the `after` hook did not run again: stop any program from writing into the path, and deploy the same build again, which runs them
  open: nothing
  problem over: hooks of /site/a
  run after /site/a A old=null isRepair=true

# reports a failure without counting it against the version, also after a restart
lost; done read_marks; switch; done list_changes; watch problems=what put_mark=mark; fail run_hook; page /history/site/a versions.after_failed
----
  disk put_mark /site/a mark={owed=[] refused=null failed=null repaired=A@0 stale=A@0{why="exit code 1: line 3"}}
  problem: hooks of /site/a: the services or the `after` hook failed after a repair of 00000000: exit code 1: line 3; fix the cause, and deploy the same build again, which runs them
  /history/site/a versions.after_failed=[false]
has a A@0; start after=test; wait 1s; watch problems=what; done read_marks stale={image=A timestamp=@0 why=timeout}
----
  problem: hooks of /site/a: the services or the `after` hook failed after a repair of 00000000: timeout; fix the cause, and deploy the same build again, which runs them

# resumes a pending hook only once the tree has been identified
has a A@0 isOther=true; start after=test; wait 1s; watching; done read_marks owed=[A@0{old=null}]; open list_changes
----
  open: nothing
always scrub_blocks: done scrub_blocks
done scrub_shape; wait 1s; done list_changes
----
  run after /site/a A old=null (no isRepair)
