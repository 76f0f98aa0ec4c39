/**
 * Scenario templates that each force one specific rare event, whose preconditions would hardly ever coincide in a
 * random script. A search runs all of them in turn, with varying contents and times.
 */
import type { TemplateRandom } from "../generator-context.ts";

/** Returns lines that upload `count` small images. Auto-clean removes all but the newest after about 20 seconds. */
function smallUploads(count: number): string {
  return Array.from(
    { length: count },
    (_, at) =>
      `at ${1_000 + at * 100}ms upload c${at + 1} /site/w${at + 1} #${at + 1} files=1 bytes=200 to n1`,
  ).join("\n");
}

export const RARE_EVENT_TEMPLATES: readonly ((random: TemplateRandom) => string)[] = [
  // A client uploads an image with many blocks, and therefore sends it to more servers than it would send a small image
  // to.
  ({ at, below: upTo }) => `cluster 5 followBlocksMin=0
${at(1_000)} upload c1 /site/a #${upTo(80)} files=${66 + upTo(20)} bytes=2000 to n1 n2 n3 n4 n5`,

  // The cluster has more servers than one server tracks or considers as block sources.
  ({ at, below: upTo }) => `cluster 18 followBlocksMin=0
${at(5_000)} upload c1 /site/a #${upTo(80)} files=${6 + upTo(6)} bytes=70000 to n1 n2`,

  // A client's files become unreadable while servers are requesting their blocks.
  ({ at, below: upTo, pick }) => `cluster 2
at 1s upload c1 /site/a #${upTo(80)} files=${20 + upTo(20)} bytes=${pick("3000", "150000")} to n1
at ${1_004 + upTo(6)}ms fail c1 * io count=${pick("1", "2", "1000")}
${at(4_000)} upload c2 /site/a #${upTo(80)} files=2 bytes=200 to n2`,

  // A base directory is removed from the configuration after auto-clean has removed an image, and is then added back.
  ({ pick }) => `cluster 2 clean=1,1,1s
${smallUploads(3)}
at 4s when n1 removing +${pick("500ms", "900ms")} reload n1 directory=no
at 4s when n1 removing +2s reload n1 directory=yes
run until 26s`,

  // Names are added to the keep list while images are queued for removal.
  ({ below: upTo }) => `cluster 2 clean=1,1,1s,list
at 1s keep * /site/other
${smallUploads(8)}
at 4s when n1 removing keep n1 /site/w${1 + upTo(8)},/site/w${1 + upTo(8)}
run until 26s`,

  // A client's clock is far behind the timestamp of the current version, which was signed by the same key or by another
  // key.
  ({ at, pick, below: upTo }) => `cluster 2
${at(1_000)} upload c1 /site/a #1 files=1 bytes=200 to n1
${at(6_000)} upload c2 /site/a #2 files=1 bytes=200 skew=-${400 + upTo(9_000)}s key=${pick("known", "second")} look=yes to ${pick("n1", "n1 n2")}
run until 9s`,

  // An image that auto-clean has removed is added to the keep list, is downloaded again, and is then signed by a second
  // key.
  () => `cluster 2 clean=1,1,1s,list
config n2 clean=no
at 1s keep * /site/other
at 1s upload c1 /site/a #1 files=1 bytes=200 clock=frozen to n1
at 2s upload c2 /site/b #2 files=1 bytes=200 to n1
at 24s keep n1 /site/a
at 36s upload c3 /site/a #1 files=1 bytes=200 skew=-35s clock=frozen key=second to n1
run until 40s`,

  // The disk fails at the first step of a removal, or after the last step.
  () => `cluster 2 clean=1,1,1s
${smallUploads(2)}
at 4s when n1 removing fail n1 rename io count=1
at 4s when n2 removing call=unlink:1 fail n2 sync io count=1
run until 40s`,

  // A base directory is disabled and re-enabled twice, the second time before its images have been scrubbed.
  ({ at, below: upTo }) => `cluster 2 levels=2 scrubBlocks=1
${["a", "b", "c"].map((name, nth) => `at 1s upload c${nth} /site/${name}/x #${upTo(80)} files=6 bytes=70000 to n1`).join("\n")}
${at(4_000)} reload n1 directory=no
${at(4_500)} reload n1 directory=yes
${at(5_000)} reload n1 directory=no
${at(5_500)} reload n1 directory=yes
run until 9s`,

  // A client's only key expires while the client is reading from a closed cluster.
  ({ at, below: upTo }) => `cluster 2
secure * closed keys=K1
at 1s keys * second=6s
at 1s rate n1 up=2000 down=0
${at(1_000)} upload c1 /site/a #${upTo(80)} files=16 bytes=150000 to n1
${at(5_500)} read c88 /site/a key=second others=no from n1`,

  // The disk fails once while two clients send the same image over slow links, so some responses contain blocks that
  // have already arrived.
  ({ below: upTo, pick }) => `cluster 1
at 1s upload c1 /site/z #3 files=30 bytes=70000 to n1
at 1s rate c1 up=${pick("1000", "3000")} down=0
at 1s when n1 fetching call=write:${6 + upTo(32)} fail n1 ${pick("write", "write", "read")} io count=1
at 1200ms upload c2 /site/z #3 files=30 bytes=70000 to n1
at 1200ms rate c2 up=1500 down=0`,

  // A server is killed halfway through downloading a file. By the time it restarts, another image contains that whole
  // file under a different name.
  ({ pick }) => `cluster 1
disable c1 many-blocks
at 1s upload c1 /site/z #1 files=12 bytes=150000 to n1
at 1s rate c1 up=1000 down=0
at 1s when n1 fetching call=write:${pick("55", "56")} crash n1 disk=kept
at 1200ms upload c2 /site/a #6 files=4 bytes=150000 to n1
run until 12s`,

  // A download stalls, because a firewall or tunnel blocks a server's connections or large packets, or because its disk
  // is frozen.
  ({ at, below: upTo, pick }) => `cluster 3 stillMs=5000
${at(4_000)} ${pick("cut n3 * only=connections", "cut *>n3 only=connections", "cut *>n3 only=large", "freeze n3 for=40s")}
${at(5_000)} upload c1 /site/a #${upTo(80)} files=${2 + upTo(4)} bytes=${pick("200", "90000")} to n1
run until 50s`,

  // One server's check hook rejects a version that a server without hooks has committed. The hook must not run for that
  // version again, even after an upload of an older version and a restart.
  ({ at, pick, below: upTo }) => `cluster 3 check=2${pick("", " after=yes")}
config n3 hooks=no
${at(1_000)} upload c1 /site/a #1 files=2 bytes=200 to n1
${at(3_000)} upload c2 /site/a #2 files=2 bytes=200 to n1
${at(6_000)} upload c3 /site/a #3 files=1 bytes=200 skew=-${4_000 + upTo(900)}ms to n2
${at(8_000)} ${pick("restart n2", "crash n2 disk=kept")}
run until 12s`,

  // The canary server is unavailable, and a server that is waiting for it restarts.
  ({ at, pick }) => `cluster 4${pick("", " after=yes", " check=yes")}
${at(1_000)} upload c1 /site/a #1 files=2 bytes=200 to n1
${at(3_000)} ${pick("pause n3", "cut n3 *", "crash n3 disk=kept")}
${at(4_000)} upload c2 /site/a #2 files=3 bytes=200 canary=${pick("n3", "n3/n1")} to n2 n4
${at(6_000)} ${pick("restart n2", "restart n4", "crash n2 disk=weak", "crash n1 disk=kept")}
run until ${pick("9s", "12s")}`,

  // Servers and a reading client make large block requests while one host does not support them. A small upload runs
  // concurrently, and a later update searches for shifted blocks by sampling.
  ({
    at,
    below: upTo,
    pick,
  }) => `cluster 3 longRequestMs=1000 longRequestsMin=1 followBlocksMin=${pick("0", "1000")} movedBytesMin=1 sampledAfterBytes=20000
disable ${pick("n2", "n3", "c1")} long-answers
at 5s upload c1 /site/a #${upTo(80)} files=7 bytes=500000 to n1 n2
${at(5_020)} upload c2 /site/b #${upTo(80)} files=1 bytes=200 to n1
${at(5_050)} ${pick("crash n1 disk=weak", "restart n3", "restart n2")}
at 8s restart n1
${at(15_000)} upload c3 /site/a #${upTo(80)} files=7 bytes=500000 to n3
${at(20_000)} read c88 /site/a from n2`,
];
