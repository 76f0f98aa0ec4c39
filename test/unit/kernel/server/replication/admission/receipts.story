// Receipts: peers announce their complete images in every gossip round, but a waiting client gets only one receipt per
// peer.
define uploaded: start; upload a A@0; watch ReceivedImage=machine
define says: gossip $* Complete image=A

# sends the client one receipt for each server that has its image
uploaded; says n1; says n1; says n2; says n2
----
  to c1: ReceivedImage /site/a A machine=n1
  to c1: ReceivedImage /site/a A machine=n2

# sends the receipts again when the same or another client repeats the upload
uploaded; says n1; upload a A@1; says n1
----
  to c1: ReceivedImage /site/a A machine=n1 (2 times)
upload a A@2 by=c2; says n1
----
  to c2: ReceivedImage /site/a A machine=n1

# does not forward a hook failure from an earlier signature to a client that signed the image again
define failed: gossip n1 Complete image=A hooks={check=null after=failed how="exit code 1" output=""} timestamp=$*
uploaded; upload a A@1; watch ReceivedImage CompleteAck
failed @0 // Without an ack, the peer later reports the hook's new result.
----
  nothing
failed @1
----
  to c1: ReceivedImage /site/a A
  to n1: CompleteAck /site/a

# does not acknowledge a peer's old image while a client waits for the new one
has a B@-1; start; upload a A@0; done put_promise; watch CompleteAck
gossip n1 Complete image=B // After an ack, the peer would not report its next version.
----
  nothing
says n1
----
  to n1: CompleteAck /site/a

# sends a new receipt when a peer announces a different image at the path
uploaded; says n1; gossip n1 Complete image=B
----
  to c1: ReceivedImage /site/a A machine=n1
  to c1: ReceivedImage /site/a B machine=n1

# forwards no receipt from a peer that does not have the client's signature yet
define round: gossip n1 complete={/site/a=A} features=all
has a A@-1; start; upload a A@0; done put_state; watch ReceivedImage=machine
gossip n1 Complete image=A timestamp=@-1; round; round
----
  nothing
gossip n1 Complete image=A timestamp=@0
----
  to c1: ReceivedImage /site/a A machine=n1

# checks its files before it confirms a newer signature from a peer
has a A@-1; start peers=1; lists n1 a=A@0; done verify; watch scrub_shape Complete=timestamp
done put_state; gossip n1 watching=[/site/a]
----
  disk scrub_shape /site/a A
done scrub_shape; done scrub_blocks
----
  to n1: Complete /site/a A timestamp=@0
