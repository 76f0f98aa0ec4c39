/**
 * Generates faults that are triggered by a server phase, because a fault at a random time rarely hits a phase that
 * lasts milliseconds.
 *
 * Each targeted fault covers one cell (fault kind and phase) of `script/fault-kinds.ts`. The generator drives the server into the
 * phase, holds it there if the fault needs time, and injects the fault. Cells are spread evenly over seeds, so that a
 * search reaches all of them.
 */
import { FAULT_PHASE_CELLS } from "../../script/fault-kinds.ts";
import { randomKeepLine } from "../features/auto-clean.ts";
import { type GeneratorContext, yesNo } from "../generator-context.ts";
import { randomReloadOption, randomKeyValidity } from "./operator-actions.ts";
import { type Phase, PHASES } from "../../script/server-phases.ts";
import { MILLISECOND, SECOND } from "../../../world/hosts/timeline.ts";
import { FAILING_CODES, BYZANTINE_BEHAVIOURS } from "../../script/action-verbs.ts";

type FaultTarget = {
  readonly seed: number;
  readonly nth: number;
  /** Time, in microseconds, from which the fault's `when` line waits for the target phase. */
  readonly at: number;
  /**
   * The path of one of the scenario's uploads. Unless the cluster is append-only, an extra upload replaces the image
   * there.
   */
  readonly path: string;
};

/**
 * Faults that other generators cover, because they arise by themselves, take minutes, occur at start-up or need cluster
 * keys.
 */
const UNTARGETED_KINDS = ["off", "dup_old", "join", "rejoin", "clone", "machine", "secure", "deceive"];
const AUTO_CLEAN_CELL = / (removing|collecting)$|^keep /;
const ALL_TARGET_CELLS = FAULT_PHASE_CELLS.filter((cell) => !UNTARGETED_KINDS.includes(kindOf(cell)));
const TARGET_CELLS = ALL_TARGET_CELLS.filter((cell) => !AUTO_CLEAN_CELL.test(cell));
const AUTO_CLEAN_TARGET_CELLS = ALL_TARGET_CELLS.filter((cell) => AUTO_CLEAN_CELL.test(cell));
export const TARGETED_FAULTS_MAX = 4;
/** The golden ratio in 32-bit fixed point. Its multiples are evenly distributed, even if only every nth seed is run. */
const GOLDEN_RATIO = 0x9e3779b1;
const WINDOW_MS = 1_500;
const WINDOW_MICROS = WINDOW_MS * MILLISECOND;

/**
 * Returns the cell (`kind phase`) of a seed's nth targeted fault. With auto-clean, it selects among the cells that
 * require auto-clean.
 */
export function targetCellOf(seed: number, nth: number, hasAutoClean = false): string {
  const spread = Math.imul(seed * TARGETED_FAULTS_MAX + nth, GOLDEN_RATIO) >>> 0;
  const cells = hasAutoClean ? AUTO_CLEAN_TARGET_CELLS : TARGET_CELLS;
  return cells[Math.floor((spread * cells.length) / 2 ** 32)] ?? "loss idle";
}

export function addTargetedFault(generator: GeneratorContext, target: FaultTarget): void {
  const { servers, victim, add } = generator;
  const cell = targetCellOf(target.seed, target.nth, generator.hasAutoClean);
  const kind = kindOf(cell);
  const phase = PHASES.find((each) => cell.endsWith(` ${each}`)) ?? "idle";
  const two = generator.pickMany(servers, 2);
  const destroysData = /^(disk_|rot$|edit$|remove$)/.test(kind);
  const [host = "n1", other = "n1"] = destroysData
    ? [victim, two.find((each) => each !== victim) ?? victim]
    : two;
  const when = (ms: number, action: string, call = ""): void =>
    add(target.at, `when ${host} ${phase} ${call} +${ms}ms ${action}`);
  const context: TargetContext = { ...generator, ...target, kind, phase, host, other, when };
  (INJECTORS[kind] ?? injectUpload)(context);
  driveIntoPhase(context);
}

type TargetContext = GeneratorContext &
  FaultTarget & {
    readonly kind: string;
    readonly phase: Phase;
    readonly host: string;
    readonly other: string;
    /**
     * Adds an action that runs `ms` milliseconds after the server enters the phase, or after it makes `call` in that
     * phase.
     */
    readonly when: (ms: number, action: string, call?: string) => void;
  };
type FaultInjector = (context: TargetContext) => void;

/**
 * Adds the script actions that make the server enter the target phase, just after the fault's `when` line starts
 * waiting for it.
 */
function driveIntoPhase(context: TargetContext): void {
  const { phase, host, other, at, add, chance } = context;
  const soon = at + MILLISECOND;
  switch (phase) {
    case "idle":
    case "removing":
    case "collecting":
      return; // The server reaches these phases by itself.
    case "down":
    case "recovering":
      add(soon, `crash ${host} disk=${chance(1, 2) ? "kept" : "weak"}`);
      return add(soon + WINDOW_MICROS, `start ${host}`);
    case "serving":
      // Add a new server whose only peer is the target server. It must fetch every image, which makes the target serve
      // blocks.
      return add(soon, `join ${newServerName(context)} peers=${host}`);
    case "connecting":
    case "reconciling":
      // Add latency, so that requests and handshakes last long enough for the fault to hit one.
      add(at, `link *>${host} delay=300ms..700ms`);
      add(at + 4 * SECOND, `link *>${host} delay=1ms..5ms`);
      return add(soon, uploadLine(context, 0, other));
    default:
      return add(soon, uploadLine(context, 0, chance(1, 2) ? host : other));
  }
}

function newServerName({ servers, nth }: TargetContext): string {
  return `n${servers.length + 10 + nth}`;
}

function uploadLine(
  { nth, path, append, below }: TargetContext,
  more: number,
  to: string,
  at = append ? `${path}${nth}${more}` : path,
): string {
  const options = `files=${1 + below(4)} bytes=3000 mode=${append ? "append" : "replace"}`;
  return `upload c${80 + 2 * nth + more} ${at} #${40 + 2 * nth + more} ${options} to ${to}`;
}

/** For each kind of fault in `script/fault-kinds.ts`, the function that adds it to a script. */
const INJECTORS: Readonly<Record<string, FaultInjector>> = {
  ...Object.fromEntries(FAILING_CODES.map((code) => [code, injectDiskError])),
  loss: linkFaultInjector("loss=1/1", "loss=0/1"),
  burst: linkFaultInjector("loss=1/1 burst=2s", "loss=0/1 burst=0s"),
  retransmit: linkFaultInjector("loss=1/2", "loss=0/1", true),
  dup: linkFaultInjector("dup=1/1", "dup=0/1"),
  corrupt: linkFaultInjector("corrupt=1/1", "corrupt=0/1"),
  flip: linkFaultInjector("flip=1/2", "flip=0/1", true),
  mtu: linkFaultInjector("mtu=50", "mtu=65535"),
  tail: linkFaultInjector("tail=1/2 long=1s", "tail=0/1", true),
  cut(context) {
    holdInPhase(context);
    context.when(0, `cut *>${context.host}`);
    context.when(WINDOW_MS, `heal *>${context.host}`);
  },
  held(context) {
    injectUpload(context, 0);
    context.when(10 + context.below(40), `cut *>${context.host}`);
    context.when(WINDOW_MS, `heal *>${context.host}`);
  },
  // Overflow a send queue by giving a new server an uplink that a few gossip packets can fill. A new server is used
  // because no other server depends on its data.
  queue(context) {
    holdInPhase(context);
    const slow = `n${context.servers.length + 20 + context.nth}`;
    context.add(context.at, `join ${slow} peers=${context.host}`);
    context.add(context.at + MILLISECOND, `rate ${slow} up=15`);
  },
  reset: connectionFaultInjector("*"),
  halve: connectionFaultInjector("*"),
  stall: connectionFaultInjector("for=1s"),
  split: injectPartition,
  partial: injectPartition,
  flap: ({ when, host, below }) => when(0, `flap ${host} * every=${100 + below(400)}ms for=${WINDOW_MS}ms`),
  crash_weak: injectCrash,
  crash_ordered: injectCrash,
  crash_kept: injectCrash,
  mass_crash({ when, add, at, chance }) {
    when(0, `crash * disk=${chance(1, 2) ? "weak" : "ordered"}`);
    add(at + 2 * WINDOW_MICROS, "start *");
  },
  disk_empty: injectDiskReplacement,
  disk_old: injectDiskReplacement,
  disk_copied: injectDiskReplacement,
  pause({ when, host, below }) {
    when(0, `pause ${host}`);
    when(below(8_000), `resume ${host}`);
  },
  restart: ({ when, host }) => when(0, `restart ${host}`),
  clock: (context) => context.when(0, `clock ${context.host} step=${randomClockStep(context)}s`),
  rate: ({ when, host, below }) =>
    when(0, `rate ${host} up=${500 + below(3_000)} down=${500 + below(3_000)}`),
  slow: ({ when, host, below }) => when(0, `slow ${host} factor=${2 + below(100)}`),
  hang: ({ when, host, below }) => when(0, `hang ${host} * for=${100 + below(3_000)}ms`),
  peers: ({ when, host, other }) => when(0, `peers ${host} peers=${other}`),
  leave({ when, host, servers }) {
    if (servers.length > 2) when(0, `leave ${host}`);
  },
  betray({ when, host, servers, pickMany, below }) {
    if (servers.length > 2)
      when(0, `betray ${host} how=${pickMany(BYZANTINE_BEHAVIOURS, 1 + below(3)).join()}`);
  },
  lose: ({ when, host, below, chance }) => when(below(20), `lose ${host} told=${yesNo(chance(3, 4))}`),
  rot: injectCorruption,
  edit: injectCorruption,
  remove: ({ when, host, path }) => when(0, `remove ${host} ${path}`),
  reload(context) {
    const { when, host, append, levels } = context;
    when(0, `reload ${host} ${randomReloadOption(context)}`);
    when(WINDOW_MS, `reload ${host} directory=yes append=${yesNo(append)} levels=${levels}`);
  },
  keys: (context) => context.when(0, `keys ${context.host} second=${randomKeyValidity(context)}`),
  space({ when, host, below }) {
    when(0, `space ${host} images free=${below(300)}`);
    when(WINDOW_MS, `space ${host} images free=50000`);
  },
  speak: ({ when, host, below }) => when(0, `speak ${host} from=${1 + below(2)}`),
  put(context) {
    const path = `${context.path}p${context.nth}`;
    context.when(0, `put ${context.host} images ${path}`);
    context.add(context.at + 2 * WINDOW_MICROS, uploadLine(context, 1, context.host, path));
  },
  keep: (context) => context.when(0, randomKeepLine(context, [context.path], context.host)),
};

/** Holds the server in the current phase by making its next disk call hang. */
function holdInPhase({ phase, host, when }: TargetContext): void {
  if (["down", "idle", "connecting", "reconciling"].includes(phase)) return;
  when(0, `hang ${host} * for=${WINDOW_MS}ms`);
}

function injectUpload(context: TargetContext, ms = 1): void {
  holdInPhase(context);
  context.when(ms, uploadLine(context, 1, context.host));
}

/** Fails a disk call, either at the start of the phase or after a random number of calls. */
function injectDiskError({ when, host, kind, below, chance }: TargetContext): void {
  when(0, `fail ${host} * ${kind} count=${1 + below(2)}`, chance(1, 2) ? "" : `call=*:${1 + below(60)}`);
}

/**
 * Returns an injector that temporarily applies a link fault to the server's incoming traffic. Set `needsConnection` if the
 * fault needs connection traffic.
 */
function linkFaultInjector(on: string, off: string, needsConnection = false): FaultInjector {
  return (context) => {
    (needsConnection ? injectUpload : holdInPhase)(context);
    context.when(0, `link *>${context.host} ${on}`);
    context.when(WINDOW_MS, `link *>${context.host} ${off}`);
  };
}

function connectionFaultInjector(rest: string): FaultInjector {
  return (context) => {
    injectUpload(context, 0);
    context.when(5 + context.below(60), `${context.kind} ${context.host} ${rest}`);
  };
}

function injectPartition(context: TargetContext): void {
  const { when, host, servers, kind, phase } = context;
  const others = (phase === "serving" ? [...servers, newServerName(context)] : servers).filter(
    (each) => each !== host,
  );
  if (others.length === 0) return;
  const to = kind === "split" ? others : others.slice(0, Math.max(1, others.length - 1));
  when(0, `split ${host} ${to.join()}`);
  for (const each of to) when(WINDOW_MS, `heal ${host} ${each}`);
}

function injectCrash({ when, add, at, host, kind, phase, below, chance }: TargetContext): void {
  const crash = `crash ${host} disk=${kind.slice("crash_".length)}`;
  if ((phase === "committing" || phase === "removing") && chance(3, 4)) {
    // Crash just after one of the renames, or during the following sync, which takes up to 4 ms. A commit renames the
    // image, the floor and the upload record. A removal renames the floor and the image.
    const call = `call=rename:${1 + below(phase === "committing" ? 3 : 2)}`;
    when(chance(1, 2) ? 0 : below(3), crash, call);
  } else when(below(3), crash);
  add(at + 2 * WINDOW_MICROS, `start ${host}`);
}

function injectDiskReplacement({ when, add, at, host, other, kind }: TargetContext): void {
  if (kind === "disk_old") add(at - SECOND, `save ${host}`);
  when(0, `crash ${host} disk=${kind === "disk_copied" ? other : kind.slice("disk_".length)}`);
  add(at + 2 * WINDOW_MICROS, `start ${host}`);
}

function injectCorruption({ when, host, kind, below, chance }: TargetContext): void {
  when(0, `${kind} ${host} ${chance(3, 4) ? "images" : "indexes"} nth=${below(40)}`);
}

const HOUR_SECONDS = 3_600;
const YEAR_SECONDS = 8_766 * HOUR_SECONDS;

/**
 * Returns a random clock step in seconds. It may be seconds, hours or years in either direction, and may go back before
 * 1970.
 */
export function randomClockStep({ below, chance }: GeneratorContext): number {
  const [min = 1, max = 2] = [
    [1, 300],
    [HOUR_SECONDS, 30 * HOUR_SECONDS],
    [YEAR_SECONDS, 60 * YEAR_SECONDS],
  ][below(3)] as readonly number[];
  const seconds = min + below(max - min);
  return chance(1, 2) ? seconds : -seconds;
}

function kindOf(cell: string): string {
  return cell.slice(0, cell.indexOf(" "));
}
