// Tests that a keep list protects its images while it is being rewritten. Without the list, the retention rules keep
// only the image `new`.
define three: has v1 A@-90s; has v10 B@-80s; has v2 C@-70s
define removes: always remove: done remove
define rules: start peers=0 autoClean=true keepMin=1 keepMax=1 keepRecentMs=1 keepListFile=/etc/keep $*; removes; watch remove
define four: three; has new D@10h; rules $*
define problems: page /status/ problems.what

# suspends removals and reports the line number while the keep list has an invalid line
four; keeplist v1 "v2 v3"; problems; wait 10min
----
  /status/ problems.what=["/etc/keep: line 2, \"v2 v3\", is not a valid path under site: write one name, or comment out the line with #; nothing is removed from site until you fix this"]
keeplist v1 v2; problems; wait 40s
----
  /status/ problems.what=[]
  after 20s: disk remove /site/v10

# suspends removals while a previously filled keep list is empty, even across a restart, until it lists `none`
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

# treats a keep list that never had any names as empty
four; keeplist; wait 40s; problems
----
  after 20s: disk remove /site/v1
  after 20s: disk remove /site/v10
  after 20s: disk remove /site/v2
  /status/ problems.what=[]

# protects images while a script takes minutes to rewrite the keep list
four; keeplist v1 v10 v2
keeplist; wait 100s; keeplist "# releases"; wait 100s; keeplist v1; wait 100s; keeplist v1 v10; wait 100s
----
  nothing
wait 1min // v2 has now been unlisted for two minutes.
----
  after 30s: disk remove /site/v2

# does not let a recently unlisted image displace one that the retention rules keep
three; has new D@-10s; rules; keeplist v1; keeplist none; wait 160s
----
  after 20s: disk remove /site/v10
  after 20s: disk remove /site/v2
  after 130s: disk remove /site/v1

# protects previously listed images when the keep list disappears and returns incomplete
four; keeplist v1 v10; wait 40s
----
  after 20s: disk remove /site/v2
keeplist unread=true; wait 10min; keeplist v1; wait 100s
----
  nothing

# suspends removals when the keep list ends with what may be a truncated name
four; keeplist text="v1\nv"; problems; wait 10min
four; keeplist v1 v10; keeplist text=v1; problems; wait 10min
----
  /status/ problems.what=["/etc/keep: line 2, \"v\", does not end with a newline, and may be a truncated form of /site/v10: add a newline if the name is complete; nothing is removed from site until you fix this"]
  /status/ problems.what=["/etc/keep: line 1, \"v1\", does not end with a newline, and may be a truncated form of /site/v10: add a newline if the name is complete; nothing is removed from site until you fix this"]

# saves the protected paths when they change, including those that have dropped off the list
four; watch save_protected=paths; keeplist v1 v10 v2; wait 1min; keeplist v1 v10; wait 3min
----
  after 1s: disk save_protected paths=[/site/v1 /site/v10 /site/v2]
  after 121s: disk save_protected paths=[/site/v1 /site/v10]

# still suspects a truncated keep list after a restart
four protectedPaths=[/site/v1 /site/v10]; keeplist text=v1; problems; wait 10min
----
  /status/ problems.what=["/etc/keep: line 1, \"v1\", does not end with a newline, and may be a truncated form of /site/v10: add a newline if the name is complete; nothing is removed from site until you fix this"]

# protects an unlisted image for two minutes after a restart, because a script may still be writing the list
four protectedPaths=[/site/v1 /site/v10]; keeplist v1; wait 3min
----
  after 20s: disk remove /site/v2
  after 130s: disk remove /site/v10

# accepts a last line without a newline after a restart if the longer name was never listed
four protectedPaths=[/site/v1]; keeplist text=v1; problems; wait 1min
----
  /status/ problems.what=[]
  after 20s: disk remove /site/v10
  after 20s: disk remove /site/v2
