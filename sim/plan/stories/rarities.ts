/**
 * Runs in which one rare thing is sure to happen: what has to come together for it hardly ever does where each line is drawn for
 * itself. A campaign meets all of them, each time with other contents and times.
 */
import type { Draw } from "../dice.ts";

/** So many small images; all but the newest go after some 20 seconds. */
function small(count: number): string {
  return Array.from(
    { length: count },
    (_, at) =>
      `at ${1_000 + at * 100}ms upload c${at + 1} /site/w${at + 1} #${at + 1} files=1 bytes=200 to n1`,
  ).join("\n");
}

export const RARITIES: readonly ((draw: Draw) => string)[] = [
  // A client sends an image of many blocks to more servers than any other.
  ({ at, below: upTo }) => `cluster 5 followBlocksMin=0
${at(1_000)} upload c1 /site/a #${upTo(80)} files=${66 + upTo(20)} bytes=2000 to n1 n2 n3 n4 n5`,

  // More servers than one follows or looks at.
  ({ at, below: upTo }) => `cluster 18 followBlocksMin=0
${at(5_000)} upload c1 /site/a #${upTo(80)} files=${6 + upTo(6)} bytes=70000 to n1 n2`,

  // The files of a client cannot be read any more while servers request them.
  ({ at, below: upTo, one }) => `cluster 2
at 1s upload c1 /site/a #${upTo(80)} files=${20 + upTo(20)} bytes=${one("3000", "150000")} to n1
at ${1_004 + upTo(6)}ms fail c1 * io count=${one("1", "2", "1000")}
${at(4_000)} upload c2 /site/a #${upTo(80)} files=2 bytes=200 to n2`,

  // A directory is served no more after an image of it was removed, and comes back.
  ({ one }) => `cluster 2 clean=1,1,1s
${small(3)}
at 4s when n1 removing +${one("500ms", "900ms")} reload n1 directory=no
at 4s when n1 removing +2s reload n1 directory=yes
run until 26s`,

  // The keep list gets names while images wait for their removal.
  ({ below: upTo }) => `cluster 2 clean=1,1,1s,list
at 1s keep * /site/other
${small(8)}
at 4s when n1 removing keep n1 /site/w${1 + upTo(8)},/site/w${1 + upTo(8)}
run until 26s`,

  // The clock of a client is far behind the present version, which its own key has signed, or another one.
  ({ at, one, below: upTo }) => `cluster 2
${at(1_000)} upload c1 /site/a #1 files=1 bytes=200 to n1
${at(6_000)} upload c2 /site/a #2 files=1 bytes=200 skew=-${400 + upTo(9_000)}s key=${one("known", "second")} look=yes to ${one("n1", "n1 n2")}
run until 9s`,

  // An image that was removed is kept by name later, comes back, and gets the signature of another key.
  () => `cluster 2 clean=1,1,1s,list
config n2 clean=no
at 1s keep * /site/other
at 1s upload c1 /site/a #1 files=1 bytes=200 clock=frozen to n1
at 2s upload c2 /site/b #2 files=1 bytes=200 to n1
at 24s keep n1 /site/a
at 36s upload c3 /site/a #1 files=1 bytes=200 skew=-35s clock=frozen key=second to n1
run until 40s`,

  // The disk fails at the first step of a removal, or after the last one.
  () => `cluster 2 clean=1,1,1s
${small(2)}
at 4s when n1 removing fail n1 rename io count=1
at 4s when n2 removing call=unlink:1 fail n2 sync io count=1
run until 40s`,

  // A directory comes back before its images were read that had come back with it.
  ({ at, below: upTo }) => `cluster 2 levels=2 scrubBlocks=1
${["a", "b", "c"].map((name, nth) => `at 1s upload c${nth} /site/${name}/x #${upTo(80)} files=6 bytes=70000 to n1`).join("\n")}
${at(4_000)} reload n1 directory=no
${at(4_500)} reload n1 directory=yes
${at(5_000)} reload n1 directory=no
${at(5_500)} reload n1 directory=yes
run until 9s`,

  // An image belongs where another one lies two levels below.
  ({ at, below: upTo }) => `cluster 2 levels=3
${at(1_000)} upload c1 /site/a/x/y #${upTo(80)} files=2 bytes=200 to n1
${at(3_000)} reload n1 levels=1
${at(4_000)} upload c2 /site/a #${upTo(80)} files=2 bytes=200 to n1`,

  // The only key of a client ends while the client reads from a closed cluster.
  ({ at, below: upTo }) => `cluster 2
secure * closed keys=K1
at 1s keys * second=6s
at 1s rate n1 up=2000 down=0
${at(1_000)} upload c1 /site/a #${upTo(80)} files=16 bytes=150000 to n1
${at(5_500)} read c88 /site/a key=second others=no from n1`,

  // The disk fails once while two clients send the same image over slow lines: some answers bring blocks that have come meanwhile.
  ({ below: upTo, one }) => `cluster 1
at 1s upload c1 /site/z #3 files=30 bytes=70000 to n1
at 1s rate c1 up=${one("1000", "3000")} down=0
at 1s when n1 fetching call=write:${6 + upTo(32)} fail n1 ${one("write", "write", "read")} io count=1
at 1200ms upload c2 /site/z #3 files=30 bytes=70000 to n1
at 1200ms rate c2 up=1500 down=0`,

  // A server ends when it has a part of a file, and starts when another image has all of it under another name.
  ({ one }) => `cluster 1
disable c1 many-blocks
at 1s upload c1 /site/z #1 files=12 bytes=150000 to n1
at 1s rate c1 up=1000 down=0
at 1s when n1 fetching call=write:${one("55", "56")} crash n1 disk=kept
at 1200ms upload c2 /site/a #6 files=4 bytes=150000 to n1
run until 12s`,

  // A firewall or a tunnel keeps connections from one server, or their large packets; or the disk of that server is frozen.
  ({ at, below: upTo, one }) => `cluster 3 stillMs=5000
${at(4_000)} ${one("cut n3 * only=connections", "cut *>n3 only=connections", "cut *>n3 only=large", "freeze n3 for=40s")}
${at(5_000)} upload c1 /site/a #${upTo(80)} files=${2 + upTo(4)} bytes=${one("200", "90000")} to n1
run until 50s`,

  // A check has refused a version that a server without one has. An older version comes, and the check is not asked again.
  ({ at, one, below: upTo }) => `cluster 3 check=2${one("", " after=yes")}
config n3 hooks=no
${at(1_000)} upload c1 /site/a #1 files=2 bytes=200 to n1
${at(3_000)} upload c2 /site/a #2 files=2 bytes=200 to n1
${at(6_000)} upload c3 /site/a #3 files=1 bytes=200 skew=-${4_000 + upTo(900)}ms to n2
${at(8_000)} ${one("restart n2", "crash n2 disk=kept")}
run until 12s`,

  // The server that tries a version first is away, and one that waits for it starts anew.
  ({ at, one }) => `cluster 4${one("", " after=yes", " check=yes")}
${at(1_000)} upload c1 /site/a #1 files=2 bytes=200 to n1
${at(3_000)} ${one("pause n3", "cut n3 *", "crash n3 disk=kept")}
${at(4_000)} upload c2 /site/a #2 files=3 bytes=200 canary=${one("n3", "n3/n1")} to n2 n4
${at(6_000)} ${one("restart n2", "restart n4", "crash n2 disk=weak", "crash n1 disk=kept")}
run until ${one("9s", "12s")}`,

  // Some servers try a version first, and have commands: the check may refuse it there, and one of them may end meanwhile.
  ({
    at,
    one,
  }) => `cluster 4 check=${one("yes", "2", "2,3")} after=${one("yes", "2", "no")}${one("", " hook-timeout=1s")}
${at(1_000)} upload c1 /site/a #1 files=2 bytes=200 to n1
${at(4_000)} upload c2 /site/a #2 files=3 bytes=200 canary=${one("n3", "n3/n1,n2", "n3,n4/n2")} to ${one("n1", "n2 n3")}
at 4s when ${one("n3", "n2")} hooking ${one("crash n3 disk=kept", "restart n3", "pause n3", "crash n1 disk=weak", "cut n3 *")}
${at(9_000)} upload c3 /site/a #${one("3", "4")} files=1 bytes=200 canary=${one("n1", "n2/n3")} to n4`,

  // Long requests, also of a reader, beside a server that does not offer them; a small image meanwhile; then a search in samples.
  ({
    at,
    below: upTo,
    one,
  }) => `cluster 3 longRequestMs=1000 longRequestsMin=1 followBlocksMin=${one("0", "1000")} movedBytesMin=1 sampledAfterBytes=20000
disable ${one("n2", "n3", "c1")} long-answers
at 5s upload c1 /site/a #${upTo(80)} files=7 bytes=500000 to n1 n2
${at(5_020)} upload c2 /site/b #${upTo(80)} files=1 bytes=200 to n1
${at(5_050)} ${one("crash n1 disk=weak", "restart n3", "restart n2")}
at 8s restart n1
${at(15_000)} upload c3 /site/a #${upTo(80)} files=7 bytes=500000 to n3
${at(20_000)} read c88 /site/a from n2`,
];
