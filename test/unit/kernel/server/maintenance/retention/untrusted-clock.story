// Auto-clean removes nothing while the clock cannot be trusted, even if the clock was changed while the server was
// down.
define old: has a A@-12d; has b B@-11d; start peers=0 autoClean=true keepMin=1 keepRecentMs=1d ranUntil=$*
define ran: old $*; watch remove problems=what
define saves: old $*; watch save_time=time

# removes images in the second retention pass after a first start or a short downtime
define soon: ran $*; wait 1min until=remove
soon null; soon @-1min; soon @1min; soon @-29d
----
  after 20s: disk remove /site/a (4 times)

# pauses auto-clean for ten minutes and reports a problem when the time of the last run is unreadable
ran unknown; wait 12min until=remove
----
  problem: clock: cannot read the time of the last run: auto-clean is paused for 10 minutes; check the clock
  after 10min: problem over: clock
  after 610s: disk remove /site/a

# pauses auto-clean and suggests a fix until the clock has caught up with the last run
old @30min; page /status/ problems.what; watch remove problems; wait 32min until=remove
----
  /status/ problems.what=["the clock is 1800 s behind this server's last run: auto-clean is paused until the clock catches up; correct the clock or, if it is right, stop the server, delete the file \"time\" from its database directory and start it again"]
  problem: clock
  after 30min: problem over: clock
  after 1810s: disk remove /site/a

# pauses auto-clean for ten minutes when a clock that was behind is corrected
old @365d; skip 1min; clock 366d; skip 1min; watch remove problems=what; wait 12min until=remove
----
  problem: clock: the clock jumped by 31622400 s: auto-clean is paused for 10 minutes; check the clock
  after 10min: problem over: clock
  after 610s: disk remove /site/a

# pauses auto-clean for ten minutes after more than a month of downtime
ran @-31d; wait 12min until=remove
----
  problem: clock: this server last ran 31 days ago: auto-clean is paused for 10 minutes; check the clock
  after 10min: problem over: clock
  after 610s: disk remove /site/a

# saves the current time once a minute and at shutdown
saves null; wait 150s; stop
----
  after 1s: disk save_time time=@1s
  after 61s: disk save_time time=@61s
  after 121s: disk save_time time=@121s
  disk save_time time=@150s

# does not save the time, even at shutdown, when the clock is behind the last run or has just jumped
saves @10d; wait 2min; stop
saves null; clock 365d; wait 2min; stop
saves null; clock -365d; wait 2min; stop
----
  nothing

# never saves a time before 1970, which the next start could not read
saves null; clock -20000d; wait 15min; stop
----
  nothing

# trusts the clock again ten minutes after it jumped
saves null; clock -365d; wait 11min
----
  after 610s: disk save_time time=@-31535390s
