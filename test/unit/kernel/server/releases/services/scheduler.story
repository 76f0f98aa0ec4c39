// The order and the sharing of actions on services, their place among the hooks, and the report of a service that is down.
define serving: has a A@-1; start settleMs=0 $*; wait 1s; done read_marks; always show: done show
define restarted: done reset-failed restart

# lets all paths that wait for a unit share its next action
serving restart=app.service; watch restart; repeat 20: put p% A@0
restarted; restarted; count put_mark
----
  systemctl restart app.service (2 times)
  put_mark: 20 so far

# delays an action while more versions for its unit arrive, but not for one that stalls
serving restart=app.service peers=0; upload slow B@0; done put_promise; watch systemctl; put b A@0; put c A@0; open reset-failed; wait 10s
----
  open: nothing
  after 1s: systemctl reset-failed app.service

# acts on the services in order, then runs the command, and stops at the first failure
serving restart=app.service reload=web.service after=test; watch systemctl run_hook; put a B@0; restarted; done reload list_changes run_hook put_mark
put a C@2; done reset-failed; fail restart; open reload list_changes
----
  systemctl reset-failed app.service
  systemctl restart app.service
  systemctl reload web.service
  run after /site/a B
  systemctl reset-failed app.service
  systemctl restart app.service
  open: nothing

# acts on a service while other hooks have every slot
serving reload=app.service after=test; always reload: done reload
repeat 5: put p% A@0
count list_changes; count reload; done list_changes run_hook; count list_changes
----
  list_changes: 4 so far
  reload: 5 so far
  list_changes: 5 so far

# still runs the command of a version that was replaced during its action
serving restart=app.service after=test; watch restart run_hook=old; put a B@0; put a C@2; restarted; done list_changes run_hook; restarted; done list_changes
----
  systemctl restart app.service
  run after /site/a B old=A
  systemctl restart app.service
  run after /site/a C old=B

# records no result for a version that was replaced during its action, even if it is live again
serving restart=app.service keepVersions=5; put a B@0; put a C@2; put a B@4; watch put_mark problems receipts log:hook_failed; done reset-failed; fail restart
restarted
----
  disk put_mark /site/a

# skips a version that was replaced before its action began
serving restart=app.service after=test; put b A@0; put a B@0; put a C@2; watch restart run_hook=old; restarted; restarted; done list_changes list_changes
----
  systemctl restart app.service (2 times)
  run after /site/b A old=null
  run after /site/a C old=A

# checks a rollback while the faulty build's command hangs, and reports no success for that build
define checked: upload a $*; done put_promise load_index prepare_stage ready_stage list_changes run_hook find_written commit
serving check=lint restart=app.service after=test keepVersions=5; checked B@0; restarted; done list_changes
watch systemctl run_hook receipts; upload a A@1 by=c2; done put_promise load_index prepare_stage ready_stage list_changes
done run_hook put_mark
----
  run check /site/a A
  to c1: AbortedImage /site/a B taken_back

# restarts for a rollback while the faulty build's command hangs, and runs its own command afterwards
serving restart=app.service after=test; put a B@0; restarted; done list_changes; watch systemctl run_hook; put a A@1
restarted; open list_changes; done run_hook list_changes
----
  systemctl reset-failed app.service
  systemctl restart app.service
  open: nothing
  run after /site/a A

# lets an ordinary deployment wait for the previous build's command
serving restart=app.service after=test; put a B@0; restarted; done list_changes; watch systemctl; put a C@2; open reset-failed; done run_hook
----
  open: nothing
  systemctl reset-failed app.service

# keeps the failure of a rollback's service when the faulty build's command ends
serving restart=app.service after=test; put a B@0; restarted; done list_changes; watch problems receipts run_hook
put a A@1 by=c2; done reset-failed; fail restart; done run_hook put_mark put_mark; page /status/ problems.code
----
  to c1: AbortedImage /site/a B taken_back
  to c1: ReceivedImage /site/a A
  to c2: ReceivedImage /site/a A
  problem: hooks of /site/a
  to c1: ReceivedImage /site/a A
  to c2: ReceivedImage /site/a A
  /status/ problems.code=[after_failed]

# interrupts the faulty build's restart for a rollback
serving restart=app.service after=test; put a B@0; done reset-failed; watch systemctl end_hook run_hook; put a A@1; fail restart; restarted; done list_changes
----
  end_hook
  systemctl reset-failed app.service
  systemctl restart app.service
  run after /site/a A

# does not interrupt an action that another path shares
serving restart=app.service; put c A@0; put a B@0; put b A@0; restarted; done reset-failed; watch end_hook; put a A@1
----
  nothing

# starts a service that has failed since, if the live version is deployed again, and otherwise leaves it alone
define again: upload a A@$*; done put_state scrub_shape
has a A@-1; start restart=app.service settleMs=0; wait 1s; done read_marks show; connect c1 offer=all; always scrub_blocks: done scrub_blocks
watch systemctl ReceivedImage=hooks; again 2; done show
----
  to c1: ReceivedImage /site/a A (no hooks)
again 4; done show state=inactive
----
  to c1: ReceivedImage /site/a A (no hooks)
again 6; done show state=failed; restarted; done show state=failed; page /history/site/a versions.after_failed
----
  systemctl reset-failed app.service
  systemctl restart app.service
  to c1: ReceivedImage /site/a A hooks={check=null after=failed how="restart of app.service: the service did not stay up" output="app.service was failed. To see its log, run `journalctl -u app.service -n 50` on the server"}
  /history/site/a versions.after_failed=[false]
again 8; done show state=failed; restarted; done show
----
  systemctl reset-failed app.service
  systemctl restart app.service
  to c1: ReceivedImage /site/a A hooks={check=null after=done how="" output=""}

# reports a service that has failed at start-up until it runs again, and then stops querying it
has a A@-1; start restart=app.service; wait 1s; done read_marks; watch problems=what show; done show state=failed result=exit-code; wait 5s; done show; wait 1min
----
  after 1s: problem: service app.service: app.service is failed (Result: exit-code): read its log with `journalctl -u app.service -n 50`, and start it or deploy a corrected version
  after 5s: systemctl show app.service
  problem over: service app.service

# does not report a stopped service, but one that a build has crashed
has a A@-1; start restart=app.service; wait 1s; done read_marks; watch problems; done show state=inactive; wait 2s
put a B@0; done show reset-failed restart; done show state=failed; wait 3s
----
  problem: hooks of /site/a
  after 1s: problem: service app.service

# forgets a service that is no longer listed
has a A@-1; start restart=app.service; wait 1s; done read_marks; done show state=failed; wait 1s; watch problems show; config site; wait 1min
----
  problem: service app.service
  after 1s: problem over: service app.service
