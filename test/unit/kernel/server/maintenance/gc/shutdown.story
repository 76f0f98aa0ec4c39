// Shutdown: when the server writes its clean-shutdown marker and transfer counters, and how the marker affects the next
// start.

# scrubs images immediately after an unclean shutdown, but not after a clean one
has a A@0; start wasClean=false; watch scrub_shape; wait 1s
----
  after 1s: disk scrub_shape /site/a A
has a A@0; start; watch scrub_shape; wait 1s
----
  nothing

# writes the clean-shutdown marker last when an idle server stops
has a A@0; start; watch disk save_time stopped; stop; done save_transfer
----
  disk save_transfer
  disk save_time
  disk mark_clean
done mark_clean
----
  stopped

# does not write the clean-shutdown marker while a disk write is in flight
start; upload a A@0; done put_promise load_index; stop; open
----
  open: prepare_stage /site/a A, save_transfer

# writes nothing at shutdown if recovery failed or has not finished
begin; fail recover locked; watch disk save_time stopped; stop
begin; watch disk save_time stopped; stop
----
  stopped (2 times)

# ignores new requests during shutdown
has a A@0; start; watch GetBaseDir Error; send c1 GetBaseDir; stop; send c1 GetBaseDir
----
  to c1: answer GetBaseDir

# caps transfer counters at the largest safe integer, and still saves them
define top: start transfer={fetched=$* reused=$* linked=$* served=$*}
top {bytes=9007199254740988 blocks=9007199254740991}; upload a A@0; done put_promise load_index blocks=2
done prepare_stage missing=[0] reusedBytes=9 linkedBytes=9; done GetBlock write_block
send c1 GetBlock; done commit read_block bytes=32KiB
watch save_transfer=transfer; wait 1min until=save_transfer
----
  after 1s: disk save_transfer transfer={fetched={bytes=9007199254740991 blocks=9007199254740991} reused={bytes=9007199254740991 blocks=9007199254740991} linked={bytes=9007199254740991 blocks=9007199254740991} served={bytes=9007199254740991 blocks=9007199254740991}}
