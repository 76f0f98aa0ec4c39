/**
 * Scenario template that injects two faults into one download on one server, chosen from a table of pairs.
 * Independently generated faults hardly ever land so close together.
 *
 * A run has three such downloads. Each uses a different server and path, so that a later download cannot rescue one
 * that is stuck.
 */
import type { TemplateRandom } from "../generator-context.ts";

/** Describes the download that the two faults hit. In it, client `cN` replaces the image that client `cN0` uploaded. */
type DownloadContext = TemplateRandom & {
  /** The server that both faults hit. `other` is one of its peers. */
  readonly server: string;
  readonly other: string;
  readonly path: string;
  readonly nth: number;
  /** The content and size options of the old and the new image, in script notation. */
  readonly before: string;
  readonly next: string;
  /** Start time of the download, in milliseconds. */
  readonly begin: number;
};

/** A fault as a script line without its time, paired with the line that ends the fault if it does not end by itself. */
type FaultLine = string | readonly [fault: string, end: string];
type FaultChoices = (context: DownloadContext) => readonly FaultLine[];

const [SMALL_TREE, LARGER_TREE] = ["files=4 bytes=40000", "files=8 bytes=40000"];
const SERVERS = ["n1", "n2", "n3"];
const [FIRST_MS, INTERVAL_MS, FAULT_END_MS] = [3_000, 6_000, 4_000];

const corruptions: FaultChoices = ({ server, path, below, pick }) => [
  // A low `nth` corrupts a file in the stage, because the stage's files sort first on the disk.
  `edit ${server} images nth=${below(3)}`,
  `${pick("edit", "rot")} ${server} images nth=${below(6)}`,
  pick(
    `rot ${server} images nth=${below(30)}`,
    `rot ${server} indexes nth=${below(3)}`,
    `remove ${server} ${path}`,
  ),
];

const diskErrors: FaultChoices = ({ server, pick }) => [
  `fail ${server} ${pick("sync", "rename", "write", "link", "unlink", "create_file")} ${pick("io", "no_space")} count=${pick("1", "2", "6")}`,
  `fail ${server} ${pick("read", "list", "open_file", "open_directory")} io count=${pick("1", "5", "12")}`,
  `fail ${server} * ${pick("io", "read_only")} count=${pick("1", "3")}`,
  `lose ${server} told=${pick("yes", "no")}`,
];

const crashes: FaultChoices = ({ server }) =>
  ["kept", "weak", "ordered"].map((disk) => [`crash ${server} disk=${disk}`, `start ${server}`]);

const crashesAndRestarts: FaultChoices = (context) => [...crashes(context), `restart ${context.server}`];

const diskDelays: FaultChoices = ({ server, pick }) => [
  [`slow ${server} factor=${pick("50", "200")}`, `slow ${server} factor=1`],
  `hang ${server} ${pick("sync", "rename", "*")} for=${pick("300ms", "1500ms")}`,
  `freeze ${server} for=${pick("300ms", "1500ms")}`,
];

/**
 * Script lines that upload the current image, or the one being downloaded, again. The server only has to store another
 * signature for them.
 */
const signatures: FaultChoices = ({ server, path, nth, before, next, pick }) => {
  const upload = `upload c${nth}${pick("1", "2", "3")} ${path}`;
  const key = pick("known", "second");
  return [`${upload} ${next} key=${key} to ${server}`, `${upload} ${before} key=${key} to ${server}`];
};

const uploads: FaultChoices = (context) => {
  const { server, other, path, nth, before, pick } = context;
  const upload = `upload c${nth}${pick("4", "5", "6")} ${path}`;
  return [
    ...signatures(context),
    `${upload} #${nth + 200} ${SMALL_TREE} ${pick("", `old=c${nth}`, `old=c${nth}0`, "skew=-2s")} to ${pick(server, other)}`,
    `${upload} ${before} back=c${nth}0 ${pick("old", "stop")}=c${nth} to ${pick(server, other)}`,
  ];
};

const sourceFaults: FaultChoices = ({ server, other, nth, pick }) => [
  `crash c${nth} disk=kept`,
  `${pick("reset", "halve")} ${server} ${pick(other, `c${nth}`)}`,
  [`cut ${server} ${pick(other, "*")}`, "heal"],
  [`crash ${other} disk=kept`, `start ${other}`],
  [
    `peers ${server} peers=${pick(...SERVERS.filter((each) => each !== server))}`,
    `peers ${server} peers=n1,n2,n3`,
  ],
  [`speak ${other} from=1`, `speak ${other} from=0`],
  [`pause ${other}`, `resume ${other}`],
];

const operatorActions: FaultChoices = ({ server, path, nth, pick }) => [
  [`reload ${server} directory=no`, `reload ${server} directory=yes`],
  [`reload ${server} hooks=no`, `reload ${server} hooks=yes`],
  `reload ${server} moved=yes`,
  `read c${nth}9 ${path} ${pick("", "blocks=3s", "servers=yes")} from ${server}`,
  `look ${server}`,
];

const anyFault: FaultChoices = (context) =>
  [corruptions, diskErrors, crashesAndRestarts, diskDelays, uploads, sourceFaults, operatorActions].flatMap(
    (faults) => faults(context),
  );

/** Returns the line prefixes that decide when each of the two faults occurs. */
type FaultTiming = (context: DownloadContext) => readonly [first: string, second: string];

/** Injects both faults while blocks are being downloaded. */
const duringDownload: FaultTiming = ({ begin, below }) => {
  const first = begin + 100 + below(500);
  return [`at ${first}ms`, `at ${first + below(300)}ms`];
};

/**
 * Times the second fault to hit one of the disk calls with which the server stores the first action's upload record or
 * signature.
 */
const duringRecordWrite: FaultTiming = ({ server, begin, below }) => {
  const at = `at ${begin + 200 + below(300)}ms`;
  return [at, `${at} when ${server} promising call=*:${1 + below(32)}`];
};

function inPhase(...phases: readonly string[]): FaultTiming {
  return ({ server, begin, below, pick }) => {
    const phase = pick(...phases);
    const call =
      phase === "hooking" || below(2) === 0 ? "" : ` call=*:${1 + below(phase === "committing" ? 90 : 20)}`;
    const when = `at ${begin}ms when ${server} ${phase}${call}`;
    return [when, `${when} +${pick("1us", "1ms", "5ms", "30ms", "200ms")}`];
  };
}
const anyPhase = inPhase("promising", "indexing", "preparing", "committing", "committing", "hooking");

/**
 * Injects the first fault during the hook, which prolongs the end of the download, and the second fault within that
 * window.
 */
const duringHook: FaultTiming = ({ server, begin, below }) => {
  const when = `at ${begin}ms when ${server} hooking`;
  return [when, `${when} +${below(300)}ms`];
};

/**
 * Two sets of faults and their timing. If `isRefused` is set, the check hook rejects the version, so the download ends
 * without a commit.
 */
type FaultPair = readonly [first: FaultChoices, second: FaultChoices, moments: FaultTiming, isRefused?: true];

const FAULT_PAIRS: readonly FaultPair[] = [
  [corruptions, crashesAndRestarts, duringDownload],
  [corruptions, crashesAndRestarts, duringDownload],
  [corruptions, uploads, inPhase("preparing", "hooking")],
  [diskErrors, crashesAndRestarts, anyPhase],
  [crashesAndRestarts, diskErrors, anyPhase],
  [diskErrors, uploads, anyPhase],
  [signatures, crashes, duringRecordWrite],
  [signatures, crashes, duringRecordWrite],
  [uploads, diskErrors, duringRecordWrite],
  [uploads, crashesAndRestarts, anyPhase],
  [uploads, uploads, anyPhase],
  [diskDelays, uploads, anyPhase],
  [diskDelays, signatures, duringHook, true],
  [diskDelays, uploads, duringHook, true],
  [anyFault, anyFault, inPhase("hooking"), true],
  [operatorActions, anyFault, anyPhase],
  [sourceFaults, sourceFaults, duringDownload],
  [anyFault, anyFault, duringDownload],
];

export function faultPairsTemplate(random: TemplateRandom): string {
  const { below, pick } = random;
  const lines: string[] = [];
  const rejected: number[] = [];
  for (const [index, server] of SERVERS.entries()) {
    const [nth, other] = [index + 1, pick(...SERVERS.filter((each) => each !== server))];
    const [path, begin] = [`/site/p${nth}`, FIRST_MS + index * INTERVAL_MS];
    const [first, second, timing, isRejected] = pick(...FAULT_PAIRS);
    const number = 30 * index + below(30);
    // To make the new image a superset of the old one, reuse the content number with more files. A version that the
    // check hook must reject needs a new number, because the hook identifies it by that.
    const nextNumber = isRejected === true || below(3) === 0 ? number + 100 : number;
    if (isRejected === true) rejected.push(nextNumber);
    const [before, next] = [`#${number} ${SMALL_TREE}`, `#${nextNumber} ${LARGER_TREE}`];
    const context = { ...random, server, other, path, nth, before, next, begin };
    lines.push(
      `at ${1_000 + 200 * index}ms upload c${nth}0 ${path} ${before} to n1`,
      `at ${begin}ms upload c${nth} ${path} ${next} to ${pick(server, other)}`,
      `at ${begin}ms rate c${nth} up=500 down=0`,
    );
    for (const [at, prefix] of timing(context).entries()) {
      const faults = (at === 0 ? first : second)(context);
      const [fault, end] = [pick(...faults)].flat();
      lines.push(`${prefix} ${fault}`, ...(end === undefined ? [] : [`at ${begin + FAULT_END_MS}ms ${end}`]));
    }
  }
  const hasCheck = rejected.length > 0 || lines.some((line) => line.includes("hooking"));
  const check = hasCheck ? `check=${rejected.length === 0 ? "yes" : rejected.join()}` : "";
  return `cluster 3 ${check} ${pick("", "after=yes")} ${pick("", "versions=1", "versions=2")} ${pick("", "followBlocksMin=0")}
${lines.join("\n")}`;
}
