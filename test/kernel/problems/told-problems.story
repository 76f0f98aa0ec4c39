// Problems in the log: each once when it begins, and once when it has ended.
define running: start peers=0; watch log:problem=about log:problem_over=[about lasted_s]
define free: space freeBytes=$*; wait 1s

# a full disk that gets room again is told as ended, with how long it lasted
running; repeat 90: free 10%
----
  log problem about="space in /srv/site"
space; wait 20s
----
  after 10s: log problem_over about="space in /srv/site" lasted_s=90

# a problem that comes and goes with each look is one problem
running; repeat 100: free 0; free 32GiB
----
  log problem about="space in /srv/site"
wait 20s
----
  after 9s: log problem_over about="space in /srv/site" lasted_s=199

# each mistake that an operator makes in a file is told, also one of before
running; mistake peers "peers.txt:1:1: no host"; mistake peers "peers.txt:2:1: no host"; mistake peers "peers.txt:1:1: no host"
----
  log problem about=peers (3 times)

# files that are wrong are a problem until they are sound
start; watch problems=what; mistake configuration "a.yaml:1:1: no"; mistake configuration null
----
  problem: configuration: a.yaml:1:1: no
  problem over: configuration

# a name in upload-keys that no key has is a problem as long as that is so, and only then
start uploadKeys=[ci robot]; watch problems=what; wait 1s; keys ci=[2] robot=[]; wait 1s
----
  after 1s: problem: upload-keys of site: missing key file keys/ci.key, keys/robot.key: add the public key there, or remove its name from upload-keys in configs/site.yaml
  after 1s: problem over: upload-keys of site
