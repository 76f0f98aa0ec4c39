/**
 * Lists every kind of fault, and the server phases in which it can occur. A search is complete only when it has covered
 * every possible combination of fault and phase.
 *
 * Exclude a combination only if it is impossible by construction, never because searches happen to miss it.
 */
import { type Phase, PHASES } from "./server-phases.ts";
import { FAILING_CODES } from "./fault-verbs.ts";

/** A group of fault kinds, the phases in which they cannot occur, and the reason. */
type PhaseRestriction = {
  readonly kinds: readonly string[];
  readonly never: readonly Phase[];
  readonly reason: string;
};

const PHASE_RESTRICTIONS: readonly PhaseRestriction[] = [
  {
    kinds: [
      "loss",
      "burst",
      "dup",
      "dup_old",
      "corrupt",
      "mtu",
      "queue",
      "tail",
      "cut",
      "split",
      "partial",
      "flap",
    ],
    never: [],
    reason: "peers send datagrams to every known server, in any phase",
  },
  {
    kinds: ["off"],
    never: PHASES.filter((each) => each !== "down" && each !== "recovering"),
    reason: "a listening server receives the datagram",
  },
  {
    kinds: ["flip", "held", "retransmit", "reset", "halve"],
    never: ["down", "recovering"],
    reason: "a server has no connections before it listens",
  },
  {
    kinds: ["crash_weak", "crash_ordered", "crash_kept", "mass_crash", "pause", "restart", "stall"],
    never: ["down"],
    reason: "there is no process to hit",
  },
  {
    kinds: [
      "clock",
      "rate",
      "slow",
      "lose",
      "peers",
      "leave",
      "betray",
      "disk_empty",
      "disk_old",
      "disk_copied",
    ],
    never: [],
    reason: "these faults affect the host, whether or not its process is running",
  },
  {
    kinds: ["rot", "edit"],
    never: ["committing"],
    reason: "a change between the verification of a stage and the atomic switch is undetectable",
  },
  {
    kinds: ["join", "rejoin", "clone", "machine"],
    never: PHASES.filter((each) => each !== "down"),
    reason: "the server is not running before this event",
  },
  {
    kinds: ["hang", "freeze", ...FAILING_CODES],
    never: ["down", "idle"],
    reason: "file-system calls occur only during a disk request",
  },
  {
    kinds: ["keep", "reload", "keys", "space", "speak", "secure"],
    never: [],
    reason: "an operator or another process can do this at any time",
  },
  { kinds: ["remove", "put"], never: [], reason: "`committing` includes the recovery of a failed commit" },
  { kinds: ["deceive"], never: [], reason: "an attacker can send datagrams in any phase" },
  { kinds: ["upload"], never: ["down", "recovering"], reason: "a client can only reach a listening server" },
];

export const FAULT_NAMES: readonly string[] = PHASE_RESTRICTIONS.flatMap(({ kinds }) => kinds).toSorted(
  (a, b) => (a < b ? -1 : 1),
);

/**
 * All possible combinations of fault and phase (the cells of the coverage table), as strings of the form `kind phase`.
 */
export const FAULT_PHASE_CELLS: readonly string[] = FAULT_NAMES.flatMap((kind) =>
  PHASES.filter((phase) => canOccurInPhase(kind, phase)).map((phase) => `${kind} ${phase}`),
);

export function canOccurInPhase(kind: string, phase: Phase): boolean {
  return PHASE_RESTRICTIONS.every(({ kinds, never }) => !kinds.includes(kind) || !never.includes(phase));
}

/** The network, process and clock faults, which apply to any protocol and end with the run's faults. */
export const TRANSIENT_VERBS = [
  "link",
  "rate",
  "cut",
  "heal",
  "flap",
  "split",
  "reset",
  "halve",
  "stall",
  "crash",
  "start",
  "restart",
  "pause",
  "resume",
  "clock",
  "run",
] as const;
