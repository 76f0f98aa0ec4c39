// The mark of a run that ended in order, and what a start makes of it.

# after a run that was cut, images are read again at once; after one that ended in order they have time
has a A@0; start wasClean=false; watch scrub_shape; wait 1s
----
  after 1s: disk scrub_shape /site/a A
has a A@0; start; watch scrub_shape; wait 1s
----
  nothing

# a run that ends at rest is marked, after all else that is written of it
has a A@0; start; watch disk save_time stopped; stop; done save_transfer
----
  disk save_transfer
  disk save_time
  disk mark_clean
done mark_clean
----
  stopped

# a run that ends while something is written is not marked
start; upload a A@0; done put_promise load_index; stop; open
----
  open: prepare_stage /site/a A, save_transfer

# a start that has failed or has not looked writes nothing of a server that it does not know
begin; fail recover locked; watch disk save_time stopped; stop
begin; watch disk save_time stopped; stop
----
  stopped (2 times)

# a server that is about to end takes no more questions
has a A@0; start; watch GetBaseDir Error; send c1 GetBaseDir; stop; send c1 GetBaseDir
----
  to c1: answer GetBaseDir

# counters that a file has near the end of all numbers stay there, and are written again
define top: start transfer={fetched=$* reused=$* linked=$* served=$*}
top {bytes=9007199254740988 blocks=9007199254740991}; upload a A@0; done put_promise load_index blocks=2
done prepare_stage missing=[0] reusedBytes=9 linkedBytes=9; done GetBlock write_block
send c1 GetBlock; done commit read_block bytes=32KiB
watch save_transfer=transfer; wait 1min until=save_transfer
----
  after 1s: disk save_transfer transfer={fetched={bytes=9007199254740991 blocks=9007199254740991} reused={bytes=9007199254740991 blocks=9007199254740991} linked={bytes=9007199254740991 blocks=9007199254740991} served={bytes=9007199254740991 blocks=9007199254740991}}
