// The wait of /caught-up for the first hooks and the services of a new server.
define probe: page /caught-up reason
define joining: has a A@0; start peers=0 services={joining=true starting=[]} $*; wait 1s
define owed: done read_marks owed=[{image=A timestamp=@0 old=null}]

# records the join of an empty server only if it has an after hook
start after=test; open save_services
----
  open: save_services
start check=lint; open save_services
----
  open: nothing

# waits for the first after hook, even if it then fails
joining after=test; probe; owed; wait 2s; probe; watch save_services=state; done list_changes; fail run_hook; wait 1s; probe; done save_services; probe
----
  /caught-up reason="starting services: the first `after` hooks have not ended yet" (2 times)
  after 1s: disk save_services state={joining=false starting=[]}
  /caught-up reason="starting services: the server is recording that they have started"
  /caught-up reason=ok

# waits for as long as a listed service has failed or is in a crash loop
joining restart=app.service; done read_marks; done show state=failed; wait 2s; probe
done show restarts=1 uptimeMs=100; wait 2s; probe; done show state=inactive; wait 1s; done save_services; probe
----
  /caught-up reason="starting services: a listed service has failed: see `ciruela status`" (2 times)
  /caught-up reason=ok

# stays in the load balancer once it has passed, also after a restart
joining restart=app.service; done read_marks show; wait 1s; done save_services; put a B@2; done show reset-failed restart; done show state=failed; wait 1s; probe
----
  /caught-up reason=ok
has a A@0; start peers=0 restart=app.service; wait 1s; done show state=failed; owed; wait 2s; probe
----
  /caught-up reason=ok

# waits only for the hooks of the requested paths
has b A@0; joining after=test; owed; wait 2s; page "/caught-up?path=/site/a" reason; page "/caught-up?path=/site/b" reason; page "/caught-up?path=/site" reason
----
  /caught-up?path=/site/a reason="starting services: the first `after` hooks have not ended yet"
  /caught-up?path=/site/b reason=ok
  /caught-up?path=/site reason="starting services: the first `after` hooks have not ended yet"
