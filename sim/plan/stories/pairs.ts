/**
 * Scenario template that injects two faults into one download on one server, chosen from a table of pairs.
 * Independently generated faults hardly ever land so close together.
 *
 * A run has three such downloads. Each uses a different server and path, so that a later download cannot rescue one
 * that is stuck.
 */
import type { Draw } from "../dice.ts";

/** The context of one download, in which the upload of client `cN` replaces the image of client `cN0`. */
type Scene = Draw & {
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
type Fault = string | readonly [fault: string, end: string];
type Faults = (scene: Scene) => readonly Fault[];

const [FEW, MORE] = ["files=4 bytes=40000", "files=8 bytes=40000"];
const SERVERS = ["n1", "n2", "n3"];
const [FIRST_MS, EACH_MS, ENDED_MS] = [3_000, 6_000, 4_000];

const damage: Faults = ({ server, path, below, pick: one }) => [
  // A low `nth` corrupts the stage, because its files sort first on the disk.
  `edit ${server} images nth=${below(3)}`,
  `${one("edit", "rot")} ${server} images nth=${below(6)}`,
  one(
    `rot ${server} images nth=${below(30)}`,
    `rot ${server} indexes nth=${below(3)}`,
    `remove ${server} ${path}`,
  ),
];

const failures: Faults = ({ server, pick: one }) => [
  `fail ${server} ${one("sync", "rename", "write", "link", "unlink", "create_file")} ${one("io", "no_space")} count=${one("1", "2", "6")}`,
  `fail ${server} ${one("read", "list", "open_file", "open_directory")} io count=${one("1", "5", "12")}`,
  `fail ${server} * ${one("io", "read_only")} count=${one("1", "3")}`,
  `lose ${server} told=${one("yes", "no")}`,
];

const cuts: Faults = ({ server }) =>
  ["kept", "weak", "ordered"].map((disk) => [`crash ${server} disk=${disk}`, `start ${server}`]);

const ends: Faults = (scene) => [...cuts(scene), `restart ${scene.server}`];

const delays: Faults = ({ server, pick: one }) => [
  [`slow ${server} factor=${one("50", "200")}`, `slow ${server} factor=1`],
  `hang ${server} ${one("sync", "rename", "*")} for=${one("300ms", "1500ms")}`,
  `freeze ${server} for=${one("300ms", "1500ms")}`,
];

/** Uploads of the incoming or the current image, for which the server only has to store another signature. */
const signatures: Faults = ({ server, path, nth, before, next, pick: one }) => {
  const upload = `upload c${nth}${one("1", "2", "3")} ${path}`;
  const key = one("known", "second");
  return [`${upload} ${next} key=${key} to ${server}`, `${upload} ${before} key=${key} to ${server}`];
};

const uploads: Faults = (scene) => {
  const { server, other, path, nth, before, pick: one } = scene;
  const upload = `upload c${nth}${one("4", "5", "6")} ${path}`;
  return [
    ...signatures(scene),
    `${upload} #${nth + 200} ${FEW} ${one("", `old=c${nth}`, `old=c${nth}0`, "skew=-2s")} to ${one(server, other)}`,
    `${upload} ${before} back=c${nth}0 ${one("old", "stop")}=c${nth} to ${one(server, other)}`,
  ];
};

const sources: Faults = ({ server, other, nth, pick: one }) => [
  `crash c${nth} disk=kept`,
  `${one("reset", "halve")} ${server} ${one(other, `c${nth}`)}`,
  [`cut ${server} ${one(other, "*")}`, "heal"],
  [`crash ${other} disk=kept`, `start ${other}`],
  [
    `peers ${server} peers=${one(...SERVERS.filter((each) => each !== server))}`,
    `peers ${server} peers=n1,n2,n3`,
  ],
  [`speak ${other} from=1`, `speak ${other} from=0`],
  [`pause ${other}`, `resume ${other}`],
];

const operators: Faults = ({ server, path, nth, pick: one }) => [
  [`reload ${server} directory=no`, `reload ${server} directory=yes`],
  [`reload ${server} hooks=no`, `reload ${server} hooks=yes`],
  `reload ${server} moved=yes`,
  `read c${nth}9 ${path} ${one("", "blocks=3s", "servers=yes")} from ${server}`,
  `look ${server}`,
];

const any: Faults = (scene) =>
  [damage, failures, ends, delays, uploads, sources, operators].flatMap((faults) => faults(scene));

/** Returns the line prefixes that decide when each of the two faults occurs. */
type Moments = (scene: Scene) => readonly [first: string, second: string];

/** Injects both faults while blocks are being downloaded. */
const fetching: Moments = ({ begin, below }) => {
  const first = begin + 100 + below(500);
  return [`at ${first}ms`, `at ${first + below(300)}ms`];
};

/**
 * Times the second fault to hit one of the disk calls with which the server stores the first action's upload record or
 * signature.
 */
const storing: Moments = ({ server, begin, below }) => {
  const at = `at ${begin + 200 + below(300)}ms`;
  return [at, `${at} when ${server} promising call=*:${1 + below(32)}`];
};

function inPhase(...phases: readonly string[]): Moments {
  return ({ server, begin, below, pick: one }) => {
    const phase = one(...phases);
    const call =
      phase === "hooking" || below(2) === 0 ? "" : ` call=*:${1 + below(phase === "committing" ? 90 : 20)}`;
    const when = `at ${begin}ms when ${server} ${phase}${call}`;
    return [when, `${when} +${one("1us", "1ms", "5ms", "30ms", "200ms")}`];
  };
}
const anyPhase = inPhase("promising", "indexing", "preparing", "committing", "committing", "hooking");

/**
 * Injects the first fault during the hook, which prolongs the end of the download, and the second fault within that
 * window.
 */
const ending: Moments = ({ server, begin, below }) => {
  const when = `at ${begin}ms when ${server} hooking`;
  return [when, `${when} +${below(300)}ms`];
};

/**
 * Two sets of faults and their timing. If `isRefused` is set, the check hook rejects the version, so the download ends
 * without a commit.
 */
type Pair = readonly [first: Faults, second: Faults, moments: Moments, isRefused?: true];

const PAIRS: readonly Pair[] = [
  [damage, ends, fetching],
  [damage, ends, fetching],
  [damage, uploads, inPhase("preparing", "hooking")],
  [failures, ends, anyPhase],
  [ends, failures, anyPhase],
  [failures, uploads, anyPhase],
  [signatures, cuts, storing],
  [signatures, cuts, storing],
  [uploads, failures, storing],
  [uploads, ends, anyPhase],
  [uploads, uploads, anyPhase],
  [delays, uploads, anyPhase],
  [delays, signatures, ending, true],
  [delays, uploads, ending, true],
  [any, any, inPhase("hooking"), true],
  [operators, any, anyPhase],
  [sources, sources, fetching],
  [any, any, fetching],
];

export function pairsStory(draw: Draw): string {
  const { below, pick: one } = draw;
  const lines: string[] = [];
  const refused: number[] = [];
  for (const [turn, server] of SERVERS.entries()) {
    const [nth, other] = [turn + 1, one(...SERVERS.filter((each) => each !== server))];
    const [path, begin] = [`/site/p${nth}`, FIRST_MS + turn * EACH_MS];
    const [first, second, moments, isRefused] = PAIRS[below(PAIRS.length)] as Pair;
    const number = 30 * turn + below(30);
    // Reusing the content number with more files gives a superset of the old image. A rejected version needs a new
    // number, because the check hook identifies it by number.
    const nextNumber = isRefused === true || below(3) === 0 ? number + 100 : number;
    if (isRefused === true) refused.push(nextNumber);
    const [before, next] = [`#${number} ${FEW}`, `#${nextNumber} ${MORE}`];
    const scene = { ...draw, server, other, path, nth, before, next, begin };
    lines.push(
      `at ${1_000 + 200 * turn}ms upload c${nth}0 ${path} ${before} to n1`,
      `at ${begin}ms upload c${nth} ${path} ${next} to ${one(server, other)}`,
      `at ${begin}ms rate c${nth} up=500 down=0`,
    );
    for (const [at, moment] of moments(scene).entries()) {
      const faults = (at === 0 ? first : second)(scene);
      const [fault, end] = [faults[below(faults.length)] ?? ""].flat();
      lines.push(`${moment} ${fault}`, ...(end === undefined ? [] : [`at ${begin + ENDED_MS}ms ${end}`]));
    }
  }
  const hasCheck = refused.length > 0 || lines.some((line) => line.includes("hooking"));
  const check = hasCheck ? `check=${refused.length === 0 ? "yes" : refused.join()}` : "";
  return `cluster 3 ${check} ${one("", "after=yes")} ${one("", "versions=1", "versions=2")} ${one("", "followBlocksMin=0")}
${lines.join("\n")}`;
}
