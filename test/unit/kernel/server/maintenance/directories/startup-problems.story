// Problems found at start-up are rechecked, so that they clear without a restart once their cause is gone.
define unread: done adopt unread=true checks=[{what="/site: io (open_directory: EIO)" check={kind=readable base="/site"}}]
define partly: begin; done recover; has a A@0; unread; repeat 4: wait 5s step=100ms until=adopt; has a A@0; unread

# retries deleting leftovers with backoff, and drops each from the problem once it is deleted
begin; done recover; watch check_start problems=what
done adopt problems=["/site: a is stuck" "/site: b is stuck"] checks=[{what="/site: a is stuck" check={kind=leftover name=a}} {what="/site: b is stuck" check={kind=leftover name=b}}]
wait 2s until=check_start; done check_start
repeat 3: fail check_start not_permitted "unlink: EACCES at b/x"; wait 1min until=check_start
done check_start; wait 2min
----
  problem: start: /site: a is stuck; b is stuck
  after 1s: disk check_start
  disk check_start
  problem: start: /site: b is stuck
  problem: start: /site: cannot delete a leftover file or directory: permission denied (not_permitted: unlink: EACCES at b/x); give the server's user read and write access; the server keeps trying to delete it
  after 2s: disk check_start
  after 4s: disk check_start
  after 8s: disk check_start
  problem over: start: /site

# rescans a partly read directory once it is readable and no upload is running
partly; watch adopt check_start problems
wait 2s until=check_start; fail check_start; upload b B@0; done put_promise; wait 5s until=check_start; done check_start; wait 20s
----
  problem: start: /site
  after 1s: disk check_start
  after 2s: disk check_start
done load_index prepare_stage commit; wait 10s until=delete_old; done delete_old; wait 10s until=adopt
has a A@0; has b B@0; has c C@0; done adopt; page /status/ images problems
----
  after 1s: disk adopt site
  problem over: start: /site
  /status/ images=3 problems=[]

# stops rechecking a directory that is removed from the configuration
partly; watch check_start problems; config; wait 2min
----
  problem: start: /site
  problem over: start: /site
