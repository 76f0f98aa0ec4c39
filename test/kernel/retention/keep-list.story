// What a keep list protects while it changes. The rules alone keep only the image `new`.
define three: has v1 A@-90s; has v10 B@-80s; has v2 C@-70s
define removes: always remove: done remove
define rules: start peers=0 autoClean=true keepMin=1 keepMax=1 keepRecentMs=1 keepListFile=/etc/keep $*; removes; watch remove
define four: three; has new D@10h; rules $*
define problems: page /status/ problems.what

# a line that is not understood stops all removal until it is mended, and is told with its number
four; keeplist v1 "v2 v3"; problems; wait 10min
----
  /status/ problems.what=["/etc/keep: line 2, \"v2 v3\", is not a valid path under site: write one name, or comment out the line with #; nothing is removed from site until you fix this"]
keeplist v1 v2; problems; wait 40s
----
  /status/ problems.what=[]
  after 20s: disk remove /site/v10

# a list that is emptied keeps all, for as long as it is empty and after a restart; `none` ends that
four; watch save_time=listed; keeplist v1 v10 v2; wait 1s; watch remove; keeplist; problems; wait 1h step=5s
----
  after 1s: disk save_time listed=[site]
  /status/ problems.what=["/etc/keep: the file is empty, but previously listed names: if a program is still writing it, wait; to keep nothing, list a name that does not exist, such as none; nothing is removed from site until you fix this"]
four listed=[site]; keeplist "# made by a script"; wait 1h step=5s
----
  nothing
keeplist none; wait 40s
----
  after 20s: disk remove /site/v1
  after 20s: disk remove /site/v10
  after 20s: disk remove /site/v2

# a list that never had names is an empty list
four; keeplist; wait 40s; problems
----
  after 20s: disk remove /site/v1
  after 20s: disk remove /site/v10
  after 20s: disk remove /site/v2
  /status/ problems.what=[]

# an image that a script has not written yet again stays, also when that takes minutes
four; keeplist v1 v10 v2
keeplist; wait 100s; keeplist "# releases"; wait 100s; keeplist v1; wait 100s; keeplist v1 v10; wait 100s
----
  nothing
wait 1min // v2 has not come for two minutes
----
  after 30s: disk remove /site/v2

# an image that was listed a moment ago takes the place of none that the rules keep
three; has new D@-10s; rules; keeplist v1; keeplist none; wait 160s
----
  after 20s: disk remove /site/v10
  after 20s: disk remove /site/v2
  after 130s: disk remove /site/v1

# a list that is gone for a while, and comes back in part, protects the images that it named before
four; keeplist v1 v10; wait 40s
----
  after 20s: disk remove /site/v2
keeplist unread=true; wait 10min; keeplist v1; wait 100s
----
  nothing

# a list that ends in the middle of a name stops all removal: `v10` was to come, or had been there
four; keeplist text="v1\nv"; problems; wait 10min
four; keeplist v1 v10; keeplist text=v1; problems; wait 10min
----
  /status/ problems.what=["/etc/keep: line 2, \"v\", does not end with a newline, and may be a truncated form of /site/v10: add a newline if the name is complete; nothing is removed from site until you fix this"]
  /status/ problems.what=["/etc/keep: line 1, \"v1\", does not end with a newline, and may be a truncated form of /site/v10: add a newline if the name is complete; nothing is removed from site until you fix this"]
