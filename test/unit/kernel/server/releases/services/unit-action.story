// One action on a listed service, against each response that systemd can give.
define serving: has a A@-1; start $*; wait 11s; done read_marks show; watch systemctl receipts problems=what
define deploy: put a B@0
define settle: done show $*; wait 2s; done show $*
define failed: done show state=failed result=exit-code
define looping: done show state=activating subState=auto-restart result=exit-code restarts=2

# resets the start count before a restart, and sends the receipt only after the settling time
serving restart=app.service; deploy; done show reset-failed restart; done show invocation=new; wait 1s; open show
wait 1s; done show invocation=new; done put_mark
----
  systemctl reset-failed app.service
  systemctl restart app.service
  open: nothing
  to c1: ReceivedImage /site/a B

# fails a restart whose service exits within the settling time
serving restart=app.service; deploy; done show reset-failed restart; done show invocation=new; wait 2s; failed
----
  systemctl reset-failed app.service
  systemctl restart app.service
  to c1: ReceivedImage /site/a B
  problem: hooks of /site/a: the `after` hook failed for 00000000: restart of app.service: the service did not stay up: app.service was failed (Result: exit-code). To see its log, run `journalctl -u app.service -n 50` on the server; deploy a corrected version, or fix the server and run `ciruela release retry`

# fails a restart whose service is up again under another invocation
serving restart=app.service; deploy; done show reset-failed restart; done show invocation=new; wait 2s; done show invocation=newer
----
  systemctl reset-failed app.service
  systemctl restart app.service
  to c1: ReceivedImage /site/a B
  problem: hooks of /site/a: the `after` hook failed for 00000000: restart of app.service: the service exited and was started again: app.service was active. To see its log, run `journalctl -u app.service -n 50` on the server; deploy a corrected version, or fix the server and run `ciruela release retry`

# fails a restart whose service has crashed before the first query
serving restart=app.service; deploy; done show reset-failed restart; done show invocation=newer restarts=1
----
  systemctl reset-failed app.service
  systemctl restart app.service
  to c1: ReceivedImage /site/a B
  problem: hooks of /site/a: the `after` hook failed for 00000000: restart of app.service: the service exited and was started again: app.service was active. To see its log, run `journalctl -u app.service -n 50` on the server; deploy a corrected version, or fix the server and run `ciruela release retry`

# queries again if a slow response predates the end of the settling time
serving restart=app.service; deploy; done show reset-failed restart; wait 3s; done show invocation=new; failed
----
  systemctl reset-failed app.service
  systemctl restart app.service
  to c1: ReceivedImage /site/a B
  problem: hooks of /site/a: the `after` hook failed for 00000000: restart of app.service: the service did not stay up: app.service was failed (Result: exit-code). To see its log, run `journalctl -u app.service -n 50` on the server; deploy a corrected version, or fix the server and run `ciruela release retry`

# judges a oneshot service by its result
serving restart=job.service; deploy; done show reset-failed restart; done show state=inactive isOneshot=true; done put_mark
put a C@2; done show reset-failed; fail restart io "Job for job.service failed."; done show state=failed result=exit-code isOneshot=true
----
  systemctl reset-failed job.service
  systemctl restart job.service
  to c1: ReceivedImage /site/a B
  to c1: AbortedImage /site/a B superseded_by_newer
  systemctl reset-failed job.service
  systemctl restart job.service
  to c1: ReceivedImage /site/a C
  problem: hooks of /site/a: the `after` hook failed for 00000000: restart of job.service: exit code 1: Job for job.service failed.; job.service was failed (Result: exit-code). To see its log, run `journalctl -u job.service -n 50` on the server; deploy a corrected version, or fix the server and run `ciruela release retry`

# reloads an active service without a reset
serving reload=app.service; deploy; done show reload; settle; done put_mark
----
  systemctl reload app.service
  to c1: ReceivedImage /site/a B

# fails a reload that ends the process
serving reload=app.service; deploy; done show reload; done show state=inactive
----
  systemctl reload app.service
  to c1: ReceivedImage /site/a B
  problem: hooks of /site/a: the `after` hook failed for 00000000: reload of app.service: the service did not stay up: app.service was inactive. To see its log, run `journalctl -u app.service -n 50` on the server; deploy a corrected version, or fix the server and run `ciruela release retry`

# does not start a stopped service for a reload
serving reload=app.service; deploy; done show state=inactive; fail reload io "app.service is not active, cannot reload."; done show state=inactive
----
  systemctl reload app.service
  to c1: ReceivedImage /site/a B
  problem: hooks of /site/a: the `after` hook failed for 00000000: reload of app.service: exit code 1: app.service is not active, cannot reload.; app.service was inactive. To see its log, run `journalctl -u app.service -n 50` on the server; deploy a corrected version, or fix the server and run `ciruela release retry`

# saves the intent to start a failed service before it resets it
serving reload=app.service; watch systemctl save_services=state receipts; deploy; failed; open reset-failed
done save_services reset-failed; done start-unit; settle invocation=new; done put_mark
----
  disk save_services state={joining=false starting=[{unit=app.service invocation=first}]}
  open: nothing
  systemctl reset-failed app.service
  systemctl start app.service
  disk save_services state={joining=false starting=[]}
  to c1: ReceivedImage /site/a B

# starts a failed service although the intent cannot be saved
serving reload=app.service; deploy; failed; fail save_services no_space
----
  systemctl reset-failed app.service

# starts a service that the previous process has reset, unless it has run and was stopped since
has a A@-1; start reload=app.service services={joining=false starting=[{unit=app.service invocation=first}]}; wait 1s
done show state=inactive; done read_marks owed=[{image=A timestamp=@-1 old=null}]; watch systemctl; done show state=inactive; done save_services reset-failed
----
  systemctl reset-failed app.service
  systemctl start app.service
has a A@-1; start reload=app.service services={joining=false starting=[{unit=app.service invocation=first}]}; wait 1s
done show state=inactive invocation=later; done read_marks owed=[{image=A timestamp=@-1 old=null}]; watch systemctl; done show state=inactive invocation=later
----
  systemctl reload app.service

# starts a service in a crash loop for a reload
serving reload=app.service; deploy; looping; done save_services reset-failed; done start-unit; settle invocation=new restarts=1; done put_mark
----
  systemctl reset-failed app.service
  systemctl start app.service
  to c1: ReceivedImage /site/a B

# watches a service that has only just started, and starts it if it crashes
serving reload=app.service; deploy; done show uptimeMs=500 restarts=2; open reload; wait 2s; looping; done save_services
----
  open: nothing
  systemctl reset-failed app.service

# sends no reload to a process that has started since the switch
serving reload=app.service; deploy; done show uptimeMs=500; wait 2s; done show invocation=new; settle invocation=new; done put_mark
----
  to c1: ReceivedImage /site/a B

# waits for a running start before it reloads, for at most the hook's timeout
serving reload=app.service; deploy; done show state=activating subState=start; wait 1s; done show
----
  systemctl reload app.service
serving reload=app.service; deploy; always show: done show state=activating subState=start
wait 61s
----
  after 1min: to c1: ReceivedImage /site/a B
  after 1min: problem: hooks of /site/a: the `after` hook failed for 00000000: reload of app.service: timed out after 60 s: app.service was activating (start). To see its log, run `journalctl -u app.service -n 50` on the server; deploy a corrected version, or fix the server and run `ciruela release retry`

# starts a service that dies of the faulty build during a rollback's reload, but only once
serving reload=app.service; put a B@0; done show reload; settle; done put_mark; put a A@1; done show reload; failed
done save_services reset-failed; done start-unit; failed
----
  systemctl reload app.service
  to c1: ReceivedImage /site/a B
  to c1: AbortedImage /site/a B taken_back
  systemctl reload app.service
  systemctl reset-failed app.service
  systemctl start app.service
  to c1: ReceivedImage /site/a A
  problem: hooks of /site/a: the `after` hook failed for 00000000: reload of app.service: the service did not stay up: app.service was failed (Result: exit-code). To see its log, run `journalctl -u app.service -n 50` on the server; deploy a corrected version, or fix the server and run `ciruela release retry`

# restarts with an older polkit rule, and names the missing permission in an error
serving restart=app.service; deploy; done show; fail reset-failed denied; done save_services; done restart; settle invocation=new; done put_mark
put a C@2; failed; fail reset-failed denied; done save_services; fail restart io "Job for app.service failed."; failed
----
  systemctl reset-failed app.service
  systemctl restart app.service
  to c1: ReceivedImage /site/a B
  to c1: AbortedImage /site/a B superseded_by_newer
  systemctl reset-failed app.service
  systemctl restart app.service
  to c1: ReceivedImage /site/a C
  problem: hooks of /site/a: the `after` hook failed for 00000000: restart of app.service: exit code 1: polkit does not allow "reset-failed app.service": run `ciruela setup`, or update the rule by hand; app.service was failed (Result: exit-code). To see its log, run `journalctl -u app.service -n 50` on the server; deploy a corrected version, or fix the server and run `ciruela release retry`

# names both missing permissions if a reloaded service has failed
serving reload=app.service; deploy; failed; done save_services; fail reset-failed denied; done save_services; fail start-unit denied "Access denied"; failed
----
  systemctl reset-failed app.service
  systemctl start app.service
  to c1: ReceivedImage /site/a B
  problem: hooks of /site/a: the `after` hook failed for 00000000: reload of app.service: exit code 1: polkit does not allow "reset-failed app.service" and "start app.service": run `ciruela setup`, or update the rule by hand; app.service was failed (Result: exit-code). To see its log, run `journalctl -u app.service -n 50` on the server; deploy a corrected version, or fix the server and run `ciruela release retry`

# paces restarts below the start limit if it cannot reset the count
define once: done show; fail reset-failed denied; done save_services; done restart show put_mark
serving restart=app.service settleMs=0; watch restart; put a B@0; once; put a C@2; once; put a D@4; once; put a E@6; once
watch restart save_services; put a F@8; done show; fail reset-failed denied; wait 11s; done save_services
----
  systemctl restart app.service (4 times)
  after 11s: disk save_services
  systemctl restart app.service

# waits for the start limit's interval after its own start, because its previous process may have used the limit
has a A@-1; start restart=app.service; wait 1s; done read_marks show; watch restart save_services; deploy; done show; fail reset-failed denied; wait 11s; done save_services
----
  after 10s: disk save_services
  systemctl restart app.service

# refuses a restart that would exceed a long start limit
define once: done show startLimit={burst=1 intervalMs=1d}; fail reset-failed denied
serving restart=app.service settleMs=0; deploy; once; done save_services; done restart show put_mark; put a C@2; once
----
  systemctl reset-failed app.service
  systemctl restart app.service
  to c1: ReceivedImage /site/a B
  to c1: AbortedImage /site/a B superseded_by_newer
  systemctl reset-failed app.service
  to c1: ReceivedImage /site/a C
  problem: hooks of /site/a: the `after` hook failed for 00000000: restart of app.service: it would exceed the start limit: polkit does not allow "reset-failed app.service": run `ciruela setup`, or update the rule by hand; app.service was active. To see its log, run `journalctl -u app.service -n 50` on the server; deploy a corrected version, or fix the server and run `ciruela release retry`

# trusts the exit status of a substitute for systemctl, but not an unresponsive systemd
serving reload=app.service; deploy; done show substitute=true; done reload; done show substitute=true; done put_mark
put a C@2; fail show; done reload; fail show io "Failed to connect to bus"
----
  systemctl reload app.service
  to c1: ReceivedImage /site/a B
  to c1: AbortedImage /site/a B superseded_by_newer
  systemctl reload app.service
  to c1: ReceivedImage /site/a C
  problem: hooks of /site/a: the `after` hook failed for 00000000: reload of app.service: cannot query its state: exit code 1: Failed to connect to bus; To see its log, run `journalctl -u app.service -n 50` on the server; deploy a corrected version, or fix the server and run `ciruela release retry`
