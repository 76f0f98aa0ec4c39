// Nothing is removed by a clock that cannot be trusted, also when it was set while the server did not run.
define old: has a A@-12d; has b B@-11d; start peers=0 autoClean=true keepMin=1 keepRecentMs=1d ranUntil=$*
define ran: old $*; watch remove problems=what
define saves: old $*; watch save_time=time

# a first start, or one after a recent run, removes at its second look
define soon: ran $*; wait 1min until=remove
soon null; soon @-1min; soon @1min; soon @-29d
----
  after 20s: disk remove /site/a (4 times)

# a start that cannot read when the last run ended removes nothing for ten minutes, and says so
ran unknown; wait 12min until=remove
----
  problem: clock: cannot read the time of the last run: auto-clean is paused for 10 minutes; check the clock
  after 10min: problem over: clock
  after 610s: disk remove /site/a

# a clock behind the last run removes nothing until it has come there, and says what to do
old @30min; page /status/ problems.what; watch remove problems; wait 32min until=remove
----
  /status/ problems.what=["the clock is 1800 s behind this server's last run: auto-clean is paused until the clock catches up; correct the clock or, if it is right, stop the server, delete the file \"time\" from its database directory and start it again"]
  problem: clock
  after 30min: problem over: clock
  after 1810s: disk remove /site/a

# a clock that is set right meanwhile counts as late as any that is set
old @365d; skip 1min; clock 366d; skip 1min; watch remove problems=what; wait 12min until=remove
----
  problem: clock: the clock jumped by 31622400 s: auto-clean is paused for 10 minutes; check the clock
  after 10min: problem over: clock
  after 610s: disk remove /site/a

# a start a month or more after the last run waits for ten minutes
ran @-31d; wait 12min until=remove
----
  problem: clock: this server last ran 31 days ago: auto-clean is paused for 10 minutes; check the clock
  after 10min: problem over: clock
  after 610s: disk remove /site/a

# the time of the clock is written down once a minute, and at the end
saves null; wait 150s; stop
----
  after 1s: disk save_time time=@1s
  after 61s: disk save_time time=@61s
  after 121s: disk save_time time=@121s
  disk save_time time=@150s

# a clock behind the last run, or one that was just set, is not written down, also not at the end
saves @10d; wait 2min; stop
saves null; clock 365d; wait 2min; stop
saves null; clock -365d; wait 2min; stop
----
  nothing

# a clock that shows a time before 1970 is never written down, which no start could read
saves null; clock -20000d; wait 15min; stop
----
  nothing

# ten minutes after it was set, a clock counts as right
saves null; clock -365d; wait 11min
----
  after 610s: disk save_time time=@-31535390s
