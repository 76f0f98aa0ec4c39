/**
 * Scenario templates that each exercise one feature on a small cluster, with a few of that feature's operations in
 * random order.
 */
import { RENAMED } from "../../disk/content.ts";
import type { Draw } from "../dice.ts";

const SMALL = "files=2 bytes=2000";

/** Returns `count` script lines, starting at `from` milliseconds and spaced `each` milliseconds apart. */
function steps(
  { at }: Draw,
  count: number,
  from: number,
  each: number,
  step: (nth: number) => string,
): string {
  return Array.from({ length: count }, (_, nth) => `${at(from + nth * each)} ${step(nth + 1)}`).join("\n");
}

/** Template: one download over slow links whose connections break. `watch/lost-time.ts` checks how long it takes. */
export function brokenLinesStory(draw: Draw): string {
  const { below, pick: one } = draw;
  const host = (): string => one("n1", "n2", "n3");
  const broken = (): string =>
    one(
      "reset n1 c1",
      "reset n1 n2",
      "reset n1 n2",
      "reset n2 *",
      `halve ${one("n1 c1", "c1 n1", "n2 n1")}`,
      `restart ${host()}`,
    );
  return `cluster ${one("1", "2", "2", "3")} ${one("", "followBlocksMin=0")} ${one("", "", "upload-rate=200000", "download-rate=200000")}
${one("", "", `disable ${one("c1", "n1", "n2")} ${one("many-blocks", "follow")}`)}
at 1s rate n1 up=${one("3000", "0")} down=0
${one("", "at 1s cut c1 n2\nat 1s cut c1 n3")}
at 2s upload c1 /site/a #${below(80)} files=8 bytes=150000 to n1
at 2s rate c1 up=${one("2000", "4000")} down=0
${steps(draw, below(4), 2_100 + below(700), 100 + below(700), broken)}
run until 30s`;
}

/** Template: uploads and rollbacks, while servers restart and change how many versions they retain. */
export function versionsStory(draw: Draw): string {
  const { below, pick: one } = draw;
  const host = (): string => one("n1", "n2");
  const step = (nth: number): string => {
    const [upload, back] = [`upload c${nth + 2} /site/a`, 1 + below(nth + 1)];
    const next = `${upload} #${nth + 2} ${SMALL} ${one("", "", `old=c${nth + 1} part=yes`)} to ${host()}`;
    const rollback = `${upload} #${back} ${SMALL} back=c${back} ${one("", `old=c${nth + 1}`, `stop=c${nth + 1}`)} to ${host()}`;
    return one(next, next, rollback);
  };
  const between = (nth: number): string =>
    one(
      `restart ${host()}`,
      `read c${nth}9 /site/a blocks=5s from ${host()}`,
      `reload n2 versions=${below(4)}`,
      `${one("rot", "edit")} n1 images nth=${below(9)}`,
      `look ${host()}`,
    );
  return `cluster 2 versions=${1 + below(3)} ${one("", "after=yes", "check=4 after=5")} ${one("", "", "readAtOnceBlocks=1")}
at 1s upload c1 /site/a #1 ${SMALL} to n1
at 2s upload c2 /site/a #2 ${SMALL} to n1
${steps(draw, 5, 3_000, 3_000, step)}
${steps(draw, 3, 3_400, 3_000 * (1 + below(2)), between)}
${below(2) === 0 ? damagedRollbackLines(draw) : ""}`;
}

/**
 * Corrupts a retained version on one or both servers, then rolls back to it. Its path sorts first, so that `nth`
 * selects one of its files.
 */
function damagedRollbackLines({ below, pick: one }: Draw): string {
  const damage = `images nth=${below(3)}`;
  return `at 20s upload c11 /site/A #11 ${SMALL} to n1
at 21s upload c12 /site/A #12 ${SMALL} to n1
at 23s edit n1 ${damage}
${one("", `at 23s edit n2 ${damage}`, `at 23s edit n2 ${damage}`)}
at 24s upload c13 /site/A #11 ${SMALL} back=c11 to ${one("n1", "n2", "n1 n2")}
run until 42s`;
}

/**
 * Template: the operator changes keys and directory rules, and each change is followed by an upload that it may affect.
 */
export function rulesStory(draw: Draw): string {
  const { below, pick: one } = draw;
  const change = (nth: number): string => {
    const host = one("n1", "n1", "*");
    const keys = `keys ${host} ${one("second", "second", "known")}=${one("no", "yes", "retired", `${nth * 6 - 3}s`, "300s")}`;
    return one(
      keys,
      keys,
      `reload n1 ${one("append=yes", "append=no", "moved=yes", "broken=yes", "directory=no", "directory=yes")}`,
    );
  };
  const upload = (nth: number): string =>
    `upload c${nth} /site/${one("a", `b${nth}`)} #${nth} ${SMALL} key=${one("second", "second", "known")} ${one("", "", "mode=append", "skew=-20s")} to ${one("n1", "n1", "n2")}`;
  return `cluster 2 ${one("", "versions=1")}
${below(3) === 0 ? "secure * closed keys=K1" : ""}
at 1s upload c0 /site/a #0 ${SMALL} to n1
${steps(draw, 4, 2_000, 6_000, change)}
${steps(draw, 4, 7_000, 6_000, upload)}`;
}

/** Template: images of up to two megabytes are uploaded to a disk whose free space is near or below its reserve. */
export function roomStory(draw: Draw): string {
  const { below, pick: one } = draw;
  const upload = (nth: number): string =>
    `upload c${nth + 1} /site/${one("a", "b", "c")} #${10 * below(8) + nth} files=${one("2", "8", "14")} bytes=200000 to n1`;
  return `cluster 1 ${one("", "versions=2")}
at 1s upload c0 /site/a #0 ${SMALL} to n1
at 1500ms upload c1 /site/a #1 files=${one("2", "8")} bytes=200000 to n1
at 3s space n1 ${one("images free=257", "images free=257", "images free=256", "images free=100", "indexes free=100")}
${steps(draw, 3, 4_000, Number(one("1", "300", "6000")), upload)}
run until ${one("20s", "45s")}
${renameLines(draw)}`;
}

/** Uploads a directory while there is enough free space, then uploads a renamed copy when there is little. */
function renameLines({ pick: one }: Draw): string {
  const upload = `files=${one("4", "14", "14")} bytes=200000 to n1`;
  return `at 2s upload c7 /site/r #${RENAMED.from} ${upload}
at ${one("3500ms", "4s", "17s")} upload c8 /site/r #${RENAMED.from + 1} ${upload}`;
}

/**
 * Template: a closed cluster rotates its keys and restarts, while an attacker replays its datagrams and a user reads.
 */
export function closedStory(draw: Draw): string {
  const { below, pick: one } = draw;
  const step = (nth: number): string =>
    one(
      "restart n1",
      "restart n1",
      "restart n2",
      `upload c${nth} /site/a #${nth} ${SMALL} to ${one("n1", "n2")}`,
      `secure ${one("n1", "n2", "*")} closed keys=${one("K1,K2", "K2,K1")}`,
    );
  return `cluster ${one("2", "3")} beside=2
secure * ${one("closed", "closed", "mixed")} keys=K1,K2
at 1s upload c0 /site/a #0 files=4 bytes=70000 to n1
at 1s deceive n2 for=24s
${steps(draw, 5, 4_000, 4_000, step)}
at 2s read c9 /site/a ${one("blocks=8s", "blocks=8s", "", "list=yes")} key=second others=no from n2
at ${one("1900", "2005", "3000")}ms reload n2 readers=${one("no", "no", "yes")}
at ${5_000 + below(9_000)}ms reload n2 readers=yes`;
}

/**
 * Template: a fault lasts for more than a minute and then ends. `watch/causes.ts` knows which problem it must raise.
 */
export function troubleStory({ at, pick: one }: Draw): string {
  const trouble = one(
    `clock n2 step=${one("+", "-")}${one("90", "200", "4000")}s`,
    "join n4 peers=n1,n2,n3 machine=n2\nat 3s peers n2 peers=n1,n3,n4",
    "secure n2 closed keys=K2",
    "keep n2 broken",
    `space n2 ${one("images", "indexes")} free=100`,
    "crash n2 disk=kept",
    `cut ${one("n2 *", "n1 n2", "*>n2")} ${one("", "only=datagrams", "only=connections")}`,
    `freeze n2 for=70s`,
  );
  return `cluster 3 ${/keep|clock/.test(trouble) ? "clean=5,100,20s,list" : ""}
${trouble.startsWith("secure") ? "secure * closed keys=K1" : ""}
at 1s upload c1 /site/a #1 ${SMALL} to n1
at 2500ms ${trouble}
${at(5_000)} upload c2 /site/a #2 ${SMALL} to n1
${at(80_000)} look n2
${trouble.startsWith("secure") ? "at 85s secure * closed keys=K1" : "run until 85s"}`;
}

/**
 * Template: one server rejects or abandons an upload and may get it later, while a slow server keeps the client
 * waiting.
 */
export function clientStory({ at, below, pick: one }: Draw): string {
  const options = `${one("", "", "confirm=all", "confirm=2", "look=yes")} ${one("", "cache=yes")}`;
  const trouble = one(
    "when n2 committing fail n2 rename unsupported count=2",
    "when n2 committing fail n2 rename unsupported count=4",
    "when n2 promising fail n2 sync io count=1",
    "reload n2 directory=no",
    "when n2 fetching reload n2 directory=no",
  );
  return `cluster 3 ${one("", "", "", "after=2")}
at 1s upload c1 /site/a #1 files=8 bytes=50000 ${options} to n1
at 4s rate n3 up=0 down=${one("150", "300")}
at 4s ${trouble}
at 4s upload c1 /site/a #2 files=8 bytes=50000 ${options} to n1 n2 n3
${at(5_000 + below(1_000))} ${trouble.includes("directory") ? "reload n2 directory=yes" : "restart n2"}
run until 14s`;
}

/** Template: auto-clean removes images, and a fault or another operation coincides with a removal. */
export function cleaningStory(draw: Draw): string {
  const { below, pick: one } = draw;
  const name = (): string => `/site/w${1 + below(5)}`;
  const upload = (nth: number): string => `upload c${nth} /site/w${nth} #${nth} files=1 bytes=200 to n1`;
  const again = 1 + below(3);
  const deeds = [
    `crash n1 disk=${one("weak", "kept")}\nat 26s ${one("look n2", "fail n1 unlink io count=5", "fail n1 rename io count=5")}`,
    `fail n1 ${one("rename", "unlink", "sync")} io count=${one("1", "3")}`,
    `upload c9 /site/w${again} #${one(String(again), "9")} files=1 bytes=200 ${one("", "skew=-30s")} to n1`,
    `read c9 ${name()} from n1`,
    `reload n1 ${one("clean=no", "clean=4,100,1s,list", "moved=yes")}`,
    `keep n1 ${one("broken", "none", name())}`,
  ];
  return `cluster 2 clean=${1 + below(3)},${one("3", "100")},${one("1s", "15s", "40s")},list ${one("", "versions=1", "after=yes")}
at 1s keep * ${one("/site/other", name())}
${steps(draw, 5, 1_100, 300, upload)}
at 3s upload c6 /site/w${1 + below(5)} #6 files=1 bytes=200 to n2
at 10s when n1 removing ${one("", `call=*:${1 + below(30)}`)} ${one(...deeds)}
at 27s start n1
run until 30s`;
}

/**
 * Template: a canary release ends with a final signature, after which servers must reject its pre-signed rollback from
 * any sender.
 */
export function lastSignatureStory({ at, pick: one }: Draw): string {
  return `cluster 4 versions=2 ${one("", "after=yes", "check=yes after=yes")}
at 1s upload c1 /site/a #1 ${SMALL} to n1
at 3s ${one("look n4", "cut n4 *", "crash n4 disk=kept", "slow n4 factor=200")}
at 4s upload c2 /site/a #2 ${SMALL} clock=frozen canary=${one("n3", "n3/n1,n2")} to n2
at 7s upload c3 /site/a #2 ${SMALL} back=c2 clock=frozen skew=-2997ms to ${one("n2", "n3")}
${at(8_000)} ${one("restart n2", "crash n3 disk=weak", "heal")}
${at(11_000)} upload c4 /site/a #1 ${SMALL} back=c1 stop=c2 to ${one("n1", "n2", "n4")}
run until 13s`;
}

/**
 * Template: clients read an image in every supported way, while one of their servers fails or receives a new version.
 */
export function readingStory({ at, below, pick: one }: Draw): string {
  const reading = (nth: number): string => {
    const [client, begin] = [`c${nth}9`, 3_000 + 7_000 * (nth - 1)];
    const how = one(
      "blocks=4s",
      "blocks=4s",
      "blocks=4s deadline=12s",
      "",
      "",
      "servers=yes",
      "signed=yes file=plain0",
    );
    const deed = one(
      `${one("reset", "halve", "cut")} n1 ${client}`,
      "pause n1",
      "crash n1 disk=kept",
      `upload c${nth + 1} /site/a #${below(80)} files=5 bytes=70000 to n1`,
    );
    return `at ${begin}ms read ${client} /site/a ${how} from ${one("n1 n2", "n1 n2", "n2 n1", "n1")}
at ${begin}ms rate ${client} up=0 down=${one("2000", "0")}
at ${begin}ms when n1 serving nth=${1 + below(3)} ${deed}
at ${begin + 5_500}ms ${deed.startsWith("pause") ? "resume" : "start"} n1`;
  };
  return `cluster 2 ${one("", "versions=1")}
${at(1_000)} upload c1 /site/a #${below(80)} files=5 bytes=70000 to n1
${[1, 2, 3].map(reading).join("\n")}`;
}

/** Template: some images are corrupted. The next scrub, a restart or a repeated upload must detect the damage. */
export function damageStory(draw: Draw): string {
  const { below, pick: one } = draw;
  const count = Number(one("1", "3", "7"));
  const upload = (client: string, nth: number): string =>
    `upload ${client}${nth} /site/d${nth} #${nth} files=3 bytes=${count < 7 ? 70_000 : 200}`;
  const damage = (): string =>
    `${one("rot", "edit")} n1 ${one("images", "images", "images", "indexes")} nth=${below(4 * count)}`;
  const then = (nth: number): string =>
    one(
      `${upload(`c${nth}`, 1 + below(count))} ${one("", "skew=-30s look=yes")} to n1`,
      `${upload(`c${nth}`, 1 + below(count))} to n1`,
      one("crash n1 disk=weak", "fail n1 read io count=2", "look n1", "cut n1 n2"),
    );
  return `cluster 2 ${one("", "scrubAfterMs=3000 scrubEveryMs=5000")} ${one("", "scrubBlocks=2")} ${one("", "", "readAtOnceBlocks=3")}
${steps(draw, count, 1_000, 100, (nth) => `${upload("c", nth)} to n2`)}
${steps(draw, count, 4_000, 10, damage)}
${steps(draw, 2, 4_500, Number(one("5", "2000")), then)}`;
}

/** Template: a server has missed more images than it downloads concurrently, and catches up over a slow link. */
export function missedStory(draw: Draw): string {
  const { at, below, pick: one } = draw;
  const levels = 1 + below(2);
  const upload = (nth: number): string =>
    `upload c${nth} /site/${levels === 1 ? "" : `${one("x", "x", "y")}/`}m${nth} #${nth} files=2 bytes=20000 to n1`;
  return `cluster 2 levels=${levels} ${one("", "", "downloadsInflightMax=4", "after=yes")}
at 1s ${one("cut n1 n2", "crash n2 disk=kept")}
${steps(draw, 6 + below(3), 1_500, 50, upload)}
at 4s rate n2 up=0 down=200
at 4s heal
at 4s start n2
${at(5_000 + below(1_500))} ${one("look n2", "restart n2", "reset n1 n2", upload(9))}`;
}
