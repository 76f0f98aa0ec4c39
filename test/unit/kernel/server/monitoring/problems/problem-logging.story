// Each problem is logged once when it starts and once when it is resolved.
define running: start peers=0; watch log:problem=about log:problem_over=[about lasted_s]
define free: space freeBytes=$*; wait 1s

# logs that a full disk has recovered, and how long the problem lasted
running; repeat 90: free 10%
----
  log problem about="space in /srv/site"
space; wait 20s
----
  after 10s: log problem_over about="space in /srv/site" lasted_s=90

# logs a flapping problem only once
running; repeat 100: free 0; free 32GiB
----
  log problem about="space in /srv/site"
wait 20s
----
  after 9s: log problem_over about="space in /srv/site" lasted_s=199

# logs every new error in a configuration file, even one that occurred earlier
running; mistake peers "peers.txt:1:1: no host"; mistake peers "peers.txt:2:1: no host"; mistake peers "peers.txt:1:1: no host"
----
  log problem about=peers (3 times)

# reports an invalid configuration until it is fixed
start; watch problems=what; mistake configuration "a.yaml:1:1: no"; mistake configuration null
----
  problem: configuration: a.yaml:1:1: no
  problem over: configuration

# reports a name in upload-keys that has no key file until the key is added
start uploadKeys=[ci robot]; watch problems=what; wait 1s; keys ci=[2] robot=[]; wait 1s
----
  after 1s: problem: upload-keys of site: missing key file keys/ci.key, keys/robot.key: add the public key there, or remove its name from upload-keys in configs/site.yaml
  after 1s: problem over: upload-keys of site
