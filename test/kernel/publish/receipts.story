// Servers say in every round what they have; a client that waits for it hears it once of each.
define uploaded: start; upload a A@0; watch ReceivedImage=machine
define says: gossip $* Complete image=A

# a client is told once of each server that has its image
uploaded; says n1; says n1; says n2; says n2
----
  to c1: ReceivedImage /site/a A machine=n1
  to c1: ReceivedImage /site/a A machine=n2

# a client that uploads once more is told once more, and so is another client
uploaded; says n1; upload a A@1; says n1
----
  to c1: ReceivedImage /site/a A machine=n1 (2 times)
upload a A@2 by=c2; says n1
----
  to c2: ReceivedImage /site/a A machine=n1

# a client that signs an image again hears nothing of a command that has failed for it before
define failed: gossip n1 Complete image=A hooks={check=null after=failed how="exit code 1" output=""} timestamp=$*
uploaded; upload a A@1; watch ReceivedImage CompleteAck
failed @0 // without an acknowledgement the peer says later how the command has ended now
----
  nothing
failed @1
----
  to c1: ReceivedImage /site/a A
  to n1: CompleteAck /site/a

# another image at the path is news
uploaded; says n1; gossip n1 Complete image=B
----
  to c1: ReceivedImage /site/a A machine=n1
  to c1: ReceivedImage /site/a B machine=n1
