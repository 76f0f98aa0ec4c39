/**
 * Generates faults that are triggered by a server phase, because a fault at a random time rarely hits a phase that
 * lasts milliseconds.
 *
 * Each targeted fault covers one cell (fault kind and phase) of `kinds.ts`. The generator drives the server into the
 * phase, holds it there if the fault needs time, and injects the fault. Cells are spread evenly over seeds, so that a
 * search reaches all of them.
 */
import { CELLS } from "../script/kinds.ts";
import { drawKeep } from "./clean.ts";
import { type Dice, yesNo } from "./dice.ts";
import { drawChange, drawTerm } from "./life.ts";
import { type Phase, PHASES } from "../script/phases.ts";
import { FAILING_CODES, LIES } from "../script/script.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";

type Target = {
  readonly seed: number;
  readonly nth: number;
  /** Time at which the trigger is armed, in microseconds. */
  readonly at: number;
  /** The path of one of the scenario's uploads. A further upload replaces it, unless the cluster is append-only. */
  readonly path: string;
};

/**
 * Faults that other generators cover, because they arise by themselves, take minutes, occur at start-up or need cluster
 * keys.
 */
const NOT_AIMED = ["off", "dup_old", "join", "rejoin", "clone", "machine", "secure", "deceive"];
const OF_CLEANING = / (removing|collecting)$|^keep /;
const AIMED = CELLS.filter((cell) => !NOT_AIMED.includes(kindOf(cell)) && !OF_CLEANING.test(cell));
const AIMED_CLEANING = CELLS.filter((cell) => !NOT_AIMED.includes(kindOf(cell)) && OF_CLEANING.test(cell));
export const AIMS_MAX = 4;
/** The golden ratio in 32-bit fixed point. Its multiples are evenly distributed, even if only every nth seed is run. */
const GOLDEN = 0x9e3779b1;
const WINDOW_MS = 1_500;
const WINDOW = WINDOW_MS * MILLISECOND;

/**
 * Returns the cell (`kind phase`) of a seed's nth targeted fault. With auto-clean, it selects among the cells that
 * require auto-clean.
 */
export function aimOf(seed: number, nth: number, cleaned = false): string {
  const spread = Math.imul(seed * AIMS_MAX + nth, GOLDEN) >>> 0;
  const cells = cleaned ? AIMED_CLEANING : AIMED;
  return cells[Math.floor((spread * cells.length) / 2 ** 32)] ?? "loss idle";
}

export function addAim(dice: Dice, target: Target): void {
  const { servers, victim, add } = dice;
  const cell = aimOf(target.seed, target.nth, dice.hasAutoClean);
  const kind = kindOf(cell);
  const phase = PHASES.find((each) => cell.endsWith(` ${each}`)) ?? "idle";
  const two = dice.pickMany(servers, 2);
  const spoils = /^(disk_|rot$|edit$|remove$)/.test(kind);
  const [host = "n1", other = "n1"] = spoils ? [victim, two.find((each) => each !== victim) ?? victim] : two;
  const when = (ms: number, deed: string, call = ""): void =>
    add(target.at, `when ${host} ${phase} ${call} +${ms}ms ${deed}`);
  const aim: Aim = { ...dice, ...target, kind, phase, host, other, when };
  (HITS[kind] ?? uploading)(aim);
  bringAbout(aim);
}

type Aim = Dice &
  Target & {
    readonly kind: string;
    readonly phase: Phase;
    readonly host: string;
    readonly other: string;
    /**
     * Adds an action that runs `ms` milliseconds after the server enters the phase, or after it makes `call` in that
     * phase.
     */
    readonly when: (ms: number, deed: string, call?: string) => void;
  };
type Hit = (aim: Aim) => void;

/** Adds the actions that drive the server into the target phase, just after the trigger is armed. */
function bringAbout(aim: Aim): void {
  const { phase, host, other, at, add, chance } = aim;
  const soon = at + MILLISECOND;
  switch (phase) {
    case "idle":
    case "removing":
    case "collecting":
      return; // The server reaches these phases by itself.
    case "down":
    case "recovering":
      add(soon, `crash ${host} disk=${chance(1, 2) ? "kept" : "weak"}`);
      return add(soon + WINDOW, `start ${host}`);
    case "serving":
      // A new server must fetch every image from the peers that it knows, which makes the target serve blocks.
      return add(soon, `join ${joinerOf(aim)} peers=${host}`);
    case "connecting":
    case "reconciling":
      // Add latency, so that requests and handshakes last long enough to be hit.
      add(at, `link *>${host} delay=300ms..700ms`);
      add(at + 4 * SECOND, `link *>${host} delay=1ms..5ms`);
      return add(soon, uploadOf(aim, 0, other));
    default:
      return add(soon, uploadOf(aim, 0, chance(1, 2) ? host : other));
  }
}

function joinerOf({ servers, nth }: Aim): string {
  return `n${servers.length + 10 + nth}`;
}

function uploadOf(
  { nth, path, append, below }: Aim,
  more: number,
  to: string,
  at = append ? `${path}${nth}${more}` : path,
): string {
  const options = `files=${1 + below(4)} bytes=3000 mode=${append ? "append" : "replace"}`;
  return `upload c${80 + 2 * nth + more} ${at} #${40 + 2 * nth + more} ${options} to ${to}`;
}

/** The injector for each kind of fault in `kinds.ts`. */
const HITS: Readonly<Record<string, Hit>> = {
  ...Object.fromEntries(FAILING_CODES.map((code) => [code, failing])),
  loss: linked("loss=1/1", "loss=0/1"),
  burst: linked("loss=1/1 burst=2s", "loss=0/1 burst=0s"),
  retransmit: linked("loss=1/2", "loss=0/1", true),
  dup: linked("dup=1/1", "dup=0/1"),
  corrupt: linked("corrupt=1/1", "corrupt=0/1"),
  flip: linked("flip=1/2", "flip=0/1", true),
  mtu: linked("mtu=50", "mtu=65535"),
  tail: linked("tail=1/2 long=1s", "tail=0/1", true),
  cut(aim) {
    stay(aim);
    aim.when(0, `cut *>${aim.host}`);
    aim.when(WINDOW_MS, `heal *>${aim.host}`);
  },
  held(aim) {
    uploading(aim, 0);
    aim.when(10 + aim.below(40), `cut *>${aim.host}`);
    aim.when(WINDOW_MS, `heal *>${aim.host}`);
  },
  // Overflow the send queue of a new server, whose uplink a few gossip packets can fill. No other server depends on its
  // data.
  queue(aim) {
    stay(aim);
    const slow = `n${aim.servers.length + 20 + aim.nth}`;
    aim.add(aim.at, `join ${slow} peers=${aim.host}`);
    aim.add(aim.at + MILLISECOND, `rate ${slow} up=15`);
  },
  reset: breaking("*"),
  halve: breaking("*"),
  stall: breaking("for=1s"),
  split: splitting,
  partial: splitting,
  flap: ({ when, host, below }) => when(0, `flap ${host} * every=${100 + below(400)}ms for=${WINDOW_MS}ms`),
  crash_weak: crashing,
  crash_ordered: crashing,
  crash_kept: crashing,
  mass_crash({ when, add, at, chance }) {
    when(0, `crash * disk=${chance(1, 2) ? "weak" : "ordered"}`);
    add(at + 2 * WINDOW, "start *");
  },
  disk_empty: replacing,
  disk_old: replacing,
  disk_copied: replacing,
  pause({ when, host, below }) {
    when(0, `pause ${host}`);
    when(below(8_000), `resume ${host}`);
  },
  restart: ({ when, host }) => when(0, `restart ${host}`),
  clock: (aim) => aim.when(0, `clock ${aim.host} step=${stepOf(aim)}s`),
  rate: ({ when, host, below }) =>
    when(0, `rate ${host} up=${500 + below(3_000)} down=${500 + below(3_000)}`),
  slow: ({ when, host, below }) => when(0, `slow ${host} factor=${2 + below(100)}`),
  hang: ({ when, host, below }) => when(0, `hang ${host} * for=${100 + below(3_000)}ms`),
  peers: ({ when, host, other }) => when(0, `peers ${host} peers=${other}`),
  leave({ when, host, servers }) {
    if (servers.length > 2) when(0, `leave ${host}`);
  },
  betray({ when, host, servers, pickMany: some, below }) {
    if (servers.length > 2) when(0, `betray ${host} how=${some(LIES, 1 + below(3)).join()}`);
  },
  lose: ({ when, host, below, chance }) => when(below(20), `lose ${host} told=${yesNo(chance(3, 4))}`),
  rot: spoiling,
  edit: spoiling,
  remove: ({ when, host, path }) => when(0, `remove ${host} ${path}`),
  reload(aim) {
    const { when, host, append, levels } = aim;
    when(0, `reload ${host} ${drawChange(aim)}`);
    when(WINDOW_MS, `reload ${host} directory=yes append=${yesNo(append)} levels=${levels}`);
  },
  keys: (aim) => aim.when(0, `keys ${aim.host} second=${drawTerm(aim)}`),
  space({ when, host, below }) {
    when(0, `space ${host} images free=${below(300)}`);
    when(WINDOW_MS, `space ${host} images free=50000`);
  },
  speak: ({ when, host, below }) => when(0, `speak ${host} from=${1 + below(2)}`),
  put(aim) {
    const path = `${aim.path}p${aim.nth}`;
    aim.when(0, `put ${aim.host} images ${path}`);
    aim.add(aim.at + 2 * WINDOW, uploadOf(aim, 1, aim.host, path));
  },
  keep: (aim) => aim.when(0, drawKeep(aim, [aim.path], aim.host)),
};

/** Holds the server in the current phase by making its next disk call hang. */
function stay({ phase, host, when }: Aim): void {
  if (["down", "idle", "connecting", "reconciling"].includes(phase)) return;
  when(0, `hang ${host} * for=${WINDOW_MS}ms`);
}

function uploading(aim: Aim, ms = 1): void {
  stay(aim);
  aim.when(ms, uploadOf(aim, 1, aim.host));
}

/** Fails a disk call, either at the start of the phase or after a random number of calls. */
function failing({ when, host, kind, below, chance }: Aim): void {
  when(0, `fail ${host} * ${kind} count=${1 + below(2)}`, chance(1, 2) ? "" : `call=*:${1 + below(60)}`);
}

/**
 * Returns an injector that temporarily applies a link fault to the server's incoming traffic. Set `isOfFrames` if the
 * fault needs connection traffic.
 */
function linked(on: string, off: string, isOfFrames = false): Hit {
  return (aim) => {
    (isOfFrames ? uploading : stay)(aim);
    aim.when(0, `link *>${aim.host} ${on}`);
    aim.when(WINDOW_MS, `link *>${aim.host} ${off}`);
  };
}

function breaking(rest: string): Hit {
  return (aim) => {
    uploading(aim, 0);
    aim.when(5 + aim.below(60), `${aim.kind} ${aim.host} ${rest}`);
  };
}

function splitting(aim: Aim): void {
  const { when, host, servers, kind, phase } = aim;
  const far = (phase === "serving" ? [...servers, joinerOf(aim)] : servers).filter((each) => each !== host);
  if (far.length === 0) return;
  const to = kind === "split" ? far : far.slice(0, Math.max(1, far.length - 1));
  when(0, `split ${host} ${to.join()}`);
  for (const each of to) when(WINDOW_MS, `heal ${host} ${each}`);
}

function crashing({ when, add, at, host, kind, phase, below, chance }: Aim): void {
  const crash = `crash ${host} disk=${kind.slice("crash_".length)}`;
  if ((phase === "committing" || phase === "removing") && chance(3, 4)) {
    // Crash just after one of the renames, or during the following sync, which takes up to 4 ms. A commit renames the
    // image, the floor and the upload record. A removal renames the floor and the image.
    const call = `call=rename:${1 + below(phase === "committing" ? 3 : 2)}`;
    when(chance(1, 2) ? 0 : below(3), crash, call);
  } else when(below(3), crash);
  add(at + 2 * WINDOW, `start ${host}`);
}

function replacing({ when, add, at, host, other, kind }: Aim): void {
  if (kind === "disk_old") add(at - SECOND, `save ${host}`);
  when(0, `crash ${host} disk=${kind === "disk_copied" ? other : kind.slice("disk_".length)}`);
  add(at + 2 * WINDOW, `start ${host}`);
}

function spoiling({ when, host, kind, below, chance }: Aim): void {
  when(0, `${kind} ${host} ${chance(3, 4) ? "images" : "indexes"} nth=${below(40)}`);
}

const HOUR = 3_600;
const YEAR = 8_766 * HOUR;

/**
 * Returns a random clock step in seconds. It may be seconds, hours or years in either direction, and may go back before
 * 1970.
 */
export function stepOf({ below, chance }: Dice): number {
  const [least = 1, most = 2] = [
    [1, 300],
    [HOUR, 30 * HOUR],
    [YEAR, 60 * YEAR],
  ][below(3)] as readonly number[];
  const seconds = least + below(most - least);
  return chance(1, 2) ? seconds : -seconds;
}

function kindOf(cell: string): string {
  return cell.slice(0, cell.indexOf(" "));
}
