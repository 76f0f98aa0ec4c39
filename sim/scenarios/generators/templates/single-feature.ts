/**
 * Scenario templates that each exercise one feature on a small cluster, with a few of that feature's operations in
 * random order.
 */
import { RENAMED_CONTENTS } from "../../../world/disk/content/generated-trees.ts";
import type { TemplateRandom } from "../generator-context.ts";

const SMALL_TREE = "files=2 bytes=2000";

/** Returns `count` script lines, starting at `startMs` milliseconds and spaced `intervalMs` milliseconds apart. */
function timedLines(
  { at }: TemplateRandom,
  count: number,
  startMs: number,
  intervalMs: number,
  step: (nth: number) => string,
): string {
  return Array.from({ length: count }, (_, nth) => `${at(startMs + nth * intervalMs)} ${step(nth + 1)}`).join(
    "\n",
  );
}

/** Template: one download over slow links whose connections break. `white-box/download-time.ts` checks how long it takes. */
export function brokenConnectionsTemplate(random: TemplateRandom): string {
  const { below, pick } = random;
  const host = (): string => pick("n1", "n2", "n3");
  const connectionFault = (): string =>
    pick(
      "reset n1 c1",
      "reset n1 n2",
      "reset n1 n2",
      "reset n2 *",
      `halve ${pick("n1 c1", "c1 n1", "n2 n1")}`,
      `restart ${host()}`,
    );
  return `cluster ${pick("1", "2", "2", "3")} ${pick("", "followBlocksMin=0")} ${pick("", "", "upload-rate=200000", "download-rate=200000")}
${pick("", "", `disable ${pick("c1", "n1", "n2")} ${pick("many-blocks", "follow")}`)}
at 1s rate n1 up=${pick("3000", "0")} down=0
${pick("", "at 1s cut c1 n2\nat 1s cut c1 n3")}
at 2s upload c1 /site/a #${below(80)} files=8 bytes=150000 to n1
at 2s rate c1 up=${pick("2000", "4000")} down=0
${timedLines(random, below(4), 2_100 + below(700), 100 + below(700), connectionFault)}
run until 30s`;
}

/** Template: uploads and rollbacks, while servers restart and change how many versions they retain. */
export function retainedVersionsTemplate(random: TemplateRandom): string {
  const { below, pick } = random;
  const host = (): string => pick("n1", "n2");
  const step = (nth: number): string => {
    const [upload, back] = [`upload c${nth + 2} /site/a`, 1 + below(nth + 1)];
    const next = `${upload} #${nth + 2} ${SMALL_TREE} ${pick("", "", `old=c${nth + 1} part=yes`)} to ${host()}`;
    const rollback = `${upload} #${back} ${SMALL_TREE} back=c${back} ${pick("", `old=c${nth + 1}`, `stop=c${nth + 1}`)} to ${host()}`;
    return pick(next, next, rollback);
  };
  const between = (nth: number): string =>
    pick(
      `restart ${host()}`,
      `read c${nth}9 /site/a blocks=5s from ${host()}`,
      `reload n2 versions=${below(4)}`,
      `${pick("rot", "edit")} n1 images nth=${below(9)}`,
      `look ${host()}`,
    );
  return `cluster 2 versions=${1 + below(3)} ${pick("", "after=yes", "check=4 after=5")} ${pick("", "", "readAtOnceBlocks=0")}
at 1s upload c1 /site/a #1 ${SMALL_TREE} to n1
at 2s upload c2 /site/a #2 ${SMALL_TREE} to n1
${timedLines(random, 5, 3_000, 3_000, step)}
${timedLines(random, 3, 3_400, 3_000 * (1 + below(2)), between)}
${below(2) === 0 ? damagedRollbackLines(random) : ""}`;
}

/**
 * Corrupts a retained version on one or both servers, then rolls back to it. Its path sorts first, so that `nth`
 * selects one of its files.
 */
function damagedRollbackLines({ below, pick }: TemplateRandom): string {
  const damage = `images nth=${below(3)}`;
  return `at 20s upload c11 /site/A #11 ${SMALL_TREE} to n1
at 21s upload c12 /site/A #12 ${SMALL_TREE} to n1
at 23s edit n1 ${damage}
${pick("", `at 23s edit n2 ${damage}`, `at 23s edit n2 ${damage}`)}
at 24s upload c13 /site/A #11 ${SMALL_TREE} back=c11 to ${pick("n1", "n2", "n1 n2")}
run until 42s`;
}

/**
 * Template: the operator changes keys and directory rules, and each change is followed by an upload that it may affect.
 */
export function ruleChangesTemplate(random: TemplateRandom): string {
  const { below, pick } = random;
  const change = (nth: number): string => {
    const host = pick("n1", "n1", "*");
    const keys = `keys ${host} ${pick("second", "second", "known")}=${pick("no", "yes", "retired", `${nth * 6 - 3}s`, "300s")}`;
    return pick(
      keys,
      keys,
      `reload n1 ${pick("append=yes", "append=no", "moved=yes", "broken=yes", "directory=no", "directory=yes")}`,
    );
  };
  const upload = (nth: number): string =>
    `upload c${nth} /site/${pick("a", `b${nth}`)} #${nth} ${SMALL_TREE} key=${pick("second", "second", "known")} ${pick("", "", "mode=append", "skew=-20s")} to ${pick("n1", "n1", "n2")}`;
  return `cluster 2 ${pick("", "versions=1")}
${below(3) === 0 ? "secure * closed keys=K1" : ""}
at 1s upload c0 /site/a #0 ${SMALL_TREE} to n1
${timedLines(random, 4, 2_000, 6_000, change)}
${timedLines(random, 4, 7_000, 6_000, upload)}`;
}

/** Template: images of up to two megabytes are uploaded to a disk whose free space is near or below its reserve. */
export function lowDiskSpaceTemplate(random: TemplateRandom): string {
  const { below, pick } = random;
  const upload = (nth: number): string =>
    `upload c${nth + 1} /site/${pick("a", "b", "c")} #${10 * below(8) + nth} files=${pick("2", "8", "14")} bytes=200000 to n1`;
  return `cluster 1 ${pick("", "versions=2")}
at 1s upload c0 /site/a #0 ${SMALL_TREE} to n1
at 1500ms upload c1 /site/a #1 files=${pick("2", "8")} bytes=200000 to n1
at 3s space n1 ${pick("images free=257", "images free=257", "images free=256", "images free=100", "indexes free=100")}
${timedLines(random, 3, 4_000, Number(pick("1", "300", "6000")), upload)}
run until ${pick("20s", "45s")}
${renameLines(random)}`;
}

/** Uploads a directory while there is enough free space, then uploads a renamed copy when there is little. */
function renameLines({ pick }: TemplateRandom): string {
  const upload = `files=${pick("4", "14", "14")} bytes=200000 to n1`;
  return `at 2s upload c7 /site/r #${RENAMED_CONTENTS.from} ${upload}
at ${pick("3500ms", "4s", "17s")} upload c8 /site/r #${RENAMED_CONTENTS.from + 1} ${upload}`;
}

/**
 * Template: a closed cluster rotates its keys and restarts, while an attacker replays its datagrams and a user reads.
 */
export function closedClusterTemplate(random: TemplateRandom): string {
  const { below, pick } = random;
  const step = (nth: number): string =>
    pick(
      "restart n1",
      "restart n1",
      "restart n2",
      `upload c${nth} /site/a #${nth} ${SMALL_TREE} to ${pick("n1", "n2")}`,
      `secure ${pick("n1", "n2", "*")} closed keys=${pick("K1,K2", "K2,K1")}`,
    );
  return `cluster ${pick("2", "3")} beside=2
secure * ${pick("closed", "closed", "mixed")} keys=K1,K2
at 1s upload c0 /site/a #0 files=4 bytes=70000 to n1
at 1s deceive n2 for=24s
${timedLines(random, 5, 4_000, 4_000, step)}
at 2s read c9 /site/a ${pick("blocks=8s", "blocks=8s", "", "list=yes")} key=second others=no from n2
at ${pick("1900", "2005", "3000")}ms reload n2 readers=${pick("no", "no", "yes")}
at ${5_000 + below(9_000)}ms reload n2 readers=yes`;
}

/**
 * Template: a fault lasts for more than a minute and then ends. `white-box/problem-causes.ts` knows which problem it must raise.
 */
export function lastingProblemTemplate({ at, pick }: TemplateRandom): string {
  const fault = pick(
    `clock n2 step=${pick("+", "-")}${pick("90", "200", "4000")}s`,
    "join n4 peers=n1,n2,n3 machine=n2\nat 3s peers n2 peers=n1,n3,n4",
    "secure n2 closed keys=K2",
    "keep n2 broken",
    `space n2 ${pick("images", "indexes")} free=100`,
    "crash n2 disk=kept",
    `cut ${pick("n2 *", "n1 n2", "*>n2")} ${pick("", "only=datagrams", "only=connections")}`,
    `freeze n2 for=70s`,
  );
  return `cluster 3 ${/keep|clock/.test(fault) ? "clean=5,100,20s,list" : ""}
${fault.startsWith("secure") ? "secure * closed keys=K1" : ""}
at 1s upload c1 /site/a #1 ${SMALL_TREE} to n1
at 2500ms ${fault}
${at(5_000)} upload c2 /site/a #2 ${SMALL_TREE} to n1
${at(80_000)} look n2
${fault.startsWith("secure") ? "at 85s secure * closed keys=K1" : "run until 85s"}`;
}

/**
 * Template: a client requires a majority while some servers are down. The others may have restarted since, and so have
 * never seen them.
 */
function majorityTemplate({ at, below, pick }: TemplateRandom): string {
  const servers = 2 + below(4);
  const up = 1 + below(servers);
  const outages = Array.from({ length: servers }, (_, index) => {
    const name = `n${index + 1}`;
    if (index < up) return pick("", `at 7s restart ${name}`);
    return `${at(below(3) === 0 ? 10_000 : 2_000)} ${pick(`crash ${name} disk=kept`, `crash ${name} disk=weak`, `pause ${name}`)}`;
  });
  return `cluster ${servers} ${pick("", "", "after=yes hook-takes=3s")}
${outages.join("\n")}
${at(10_000)} upload c1 /site/a #1 ${SMALL_TREE} confirm=majority to n1 ${pick("", `n${servers}`)}
run until 50s`;
}

/**
 * Template: one server rejects or abandons an upload and may get it later, while a slow server keeps the client
 * waiting.
 */
export function waitingClientTemplate(random: TemplateRandom): string {
  const { at, below, pick } = random;
  if (below(2) === 0) return majorityTemplate(random);
  const options = `${pick("", "", "confirm=all", "confirm=2", "look=yes")} ${pick("", "cache=yes")}`;
  const fault = pick(
    "when n2 committing fail n2 rename unsupported count=2",
    "when n2 committing fail n2 rename unsupported count=4",
    "when n2 promising fail n2 sync io count=1",
    "reload n2 directory=no",
    "when n2 fetching reload n2 directory=no",
  );
  return `cluster 3 ${pick("", "", "", "after=2")}
at 1s upload c1 /site/a #1 files=8 bytes=50000 ${options} to n1
at 4s rate n3 up=0 down=${pick("150", "300")}
at 4s ${fault}
at 4s upload c1 /site/a #2 files=8 bytes=50000 ${options} to n1 n2 n3
${at(5_000 + below(1_000))} ${fault.includes("directory") ? "reload n2 directory=yes" : "restart n2"}
run until 14s`;
}

/** Template: auto-clean removes images, and a fault or another operation coincides with a removal. */
export function autoCleanTemplate(random: TemplateRandom): string {
  const { below, pick } = random;
  const name = (): string => `/site/w${1 + below(5)}`;
  const upload = (nth: number): string => `upload c${nth} /site/w${nth} #${nth} files=1 bytes=200 to n1`;
  const again = 1 + below(3);
  const actions = [
    `crash n1 disk=${pick("weak", "kept")}\nat 26s ${pick("look n2", "fail n1 unlink io count=5", "fail n1 rename io count=5")}`,
    `fail n1 ${pick("rename", "unlink", "sync")} io count=${pick("1", "3")}`,
    `upload c9 /site/w${again} #${pick(String(again), "9")} files=1 bytes=200 ${pick("", "skew=-30s")} to n1`,
    `read c9 ${name()} from n1`,
    `reload n1 ${pick("clean=no", "clean=4,100,1s,list", "moved=yes")}`,
    `keep n1 ${pick("broken", "none", name())}`,
  ];
  return `cluster 2 clean=${1 + below(3)},${pick("3", "100")},${pick("1s", "15s", "40s")},list ${pick("", "versions=1", "after=yes")}
at 1s keep * ${pick("/site/other", name())}
${timedLines(random, 5, 1_100, 300, upload)}
at 3s upload c6 /site/w${1 + below(5)} #6 files=1 bytes=200 to n2
at 10s when n1 removing ${pick("", `call=*:${1 + below(30)}`)} ${pick(...actions)}
at 27s start n1
run until 30s`;
}

/**
 * Template: a canary release ends with a final signature, after which servers must reject its pre-signed rollback from
 * any sender.
 */
export function finalSignatureTemplate({ at, pick }: TemplateRandom): string {
  return `cluster 4 versions=2 ${pick("", "after=yes", "check=yes after=yes")}
at 1s upload c1 /site/a #1 ${SMALL_TREE} to n1
at 3s ${pick("look n4", "cut n4 *", "crash n4 disk=kept", "slow n4 factor=200")}
at 4s upload c2 /site/a #2 ${SMALL_TREE} clock=frozen canary=${pick("n3", "n3/n1,n2")} to n2
at 7s upload c3 /site/a #2 ${SMALL_TREE} back=c2 clock=frozen skew=-2997ms to ${pick("n2", "n3")}
${at(8_000)} ${pick("restart n2", "crash n3 disk=weak", "heal")}
${at(11_000)} upload c4 /site/a #1 ${SMALL_TREE} back=c1 stop=c2 to ${pick("n1", "n2", "n4")}
run until 13s`;
}

/**
 * Template: clients read an image in every supported way, while one of their servers fails or receives a new version.
 */
export function readersTemplate({ at, below, pick }: TemplateRandom): string {
  const readLines = (nth: number): string => {
    const [client, begin] = [`c${nth}9`, 3_000 + 7_000 * (nth - 1)];
    const how = pick(
      "blocks=4s",
      "blocks=4s",
      "blocks=4s deadline=12s",
      "",
      "",
      "servers=yes",
      "signed=yes file=plain0",
    );
    const action = pick(
      `${pick("reset", "halve", "cut")} n1 ${client}`,
      "pause n1",
      "crash n1 disk=kept",
      `upload c${nth + 1} /site/a #${below(80)} files=5 bytes=70000 to n1`,
    );
    return `at ${begin}ms read ${client} /site/a ${how} from ${pick("n1 n2", "n1 n2", "n2 n1", "n1")}
at ${begin}ms rate ${client} up=0 down=${pick("2000", "0")}
at ${begin}ms when n1 serving nth=${1 + below(3)} ${action}
at ${begin + 5_500}ms ${action.startsWith("pause") ? "resume" : "start"} n1`;
  };
  return `cluster 2 ${pick("", "versions=1")}
${at(1_000)} upload c1 /site/a #${below(80)} files=5 bytes=70000 to n1
${[1, 2, 3].map(readLines).join("\n")}`;
}

/** Template: some images are corrupted. The next scrub, a restart or a repeated upload must detect the damage. */
export function corruptionTemplate(random: TemplateRandom): string {
  const { below, pick } = random;
  const count = Number(pick("1", "3", "7"));
  const upload = (client: string, nth: number): string =>
    `upload ${client}${nth} /site/d${nth} #${nth} files=3 bytes=${count < 7 ? 70_000 : 200}`;
  const damage = (): string =>
    `${pick("rot", "edit")} n1 ${pick("images", "images", "images", "indexes")} nth=${below(4 * count)}`;
  const followUp = (nth: number): string =>
    pick(
      `${upload(`c${nth}`, 1 + below(count))} ${pick("", "skew=-30s look=yes")} to n1`,
      `${upload(`c${nth}`, 1 + below(count))} to n1`,
      pick("crash n1 disk=weak", "fail n1 read io count=2", "look n1", "cut n1 n2"),
    );
  return `cluster 2 ${pick("", "scrubAfterMs=3000 scrubEveryMs=5000")} ${pick("", "scrubBlocks=2")} ${pick("", "", "readAtOnceBlocks=3")}
${timedLines(random, count, 1_000, 100, (nth) => `${upload("c", nth)} to n2`)}
${timedLines(random, count, 4_000, 10, damage)}
${timedLines(random, 2, 4_500, Number(pick("5", "2000")), followUp)}`;
}

/** Template: a server has missed more images than it downloads concurrently, and catches up over a slow link. */
export function catchUpTemplate(random: TemplateRandom): string {
  const { at, below, pick } = random;
  const levels = 1 + below(2);
  const upload = (nth: number): string =>
    `upload c${nth} /site/${levels === 1 ? "" : `${pick("x", "x", "y")}/`}m${nth} #${nth} files=2 bytes=20000 to n1`;
  return `cluster 2 levels=${levels} ${pick("", "", "downloadsInflightMax=4", "after=yes")}
at 1s ${pick("cut n1 n2", "crash n2 disk=kept")}
${timedLines(random, 6 + below(3), 1_500, 50, upload)}
at 4s rate n2 up=0 down=200
at 4s heal
at 4s start n2
${at(5_000 + below(1_500))} ${pick("look n2", "restart n2", "reset n1 n2", upload(9))}`;
}
