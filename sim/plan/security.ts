/**
 * Clusters with keys: closed from the beginning, on their way from open to closed, or while their key is exchanged. An operator
 * does one server after the other, may stop half-way, and may begin a step before the one before is complete.
 */
import { below, chance, type Prng, sample, shuffle } from "../../kernel/prng.ts";
import type { SecurityMode } from "../../kernel/security.ts";
import { deedOf, DEFAULT_DEADLINE, type Line, type Verb } from "../script/script.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";

export const SECURED = 6; // one in so many runs has keys

export type SecurityOptions = {
  readonly draw: (...identity: readonly string[]) => Prng;
  readonly servers: readonly string[];
  /** What else is done. */
  readonly lines: readonly Line[];
  readonly calm: boolean;
  readonly moment: (stream: Prng) => number;
  readonly add: (at: number, verb: Verb) => void;
};

type Step = readonly [mode: SecurityMode, ...keys: readonly string[]];
const CHANGE_OVER: readonly Step[] = [
  ["mixed", "K1"],
  ["closed", "K1"],
];
const ROTATION: readonly Step[] = [
  ["closed", "K1", "K2"],
  ["closed", "K2", "K1"],
  ["closed", "K2"],
];
const STEP = 6 * SECOND;

export function addSecurity({ draw, servers, lines, calm, moment, add }: SecurityOptions): void {
  const stream = draw("security", "shape");
  const isOld = lines.some(({ verb }) => verb.kind === "config" && verb.old === true);
  const secure = (at: number, host: string, [mode, ...keys]: Step): void =>
    add(at, { kind: "secure", host, mode, keys });
  const story = below(stream, 4);
  // Servers of 0.6.12 stay outside of a closed cluster.
  if (calm || isOld || story === 0) {
    const mode = isOld || chance(stream, 1, 3) ? "mixed" : "closed";
    secure(0, "*", [mode, "K1"]);
    // New servers have the key, and no mode of their operator.
    const fresh = draw("security", "new");
    const count = calm || chance(fresh, 1, 3) ? 0 : 1 + below(fresh, Math.max(1, servers.length - 1));
    for (const host of sample(fresh, servers, count))
      add(0, { kind: "secure", host, mode: "mixed", keys: ["K1"], follows: true });
  } else {
    const steps = story === 1 ? CHANGE_OVER : ROTATION;
    if (story > 1) secure(0, "*", ["closed", "K1"]);
    else if (chance(stream, 1, 2)) secure(0, "*", ["mixed", "K1"]);
    const done = 1 + below(stream, steps.length);
    const begun = (1 + below(stream, 4)) * SECOND;
    // What one server needs for a step may take longer than the others need for two.
    const lasting = chance(stream, 1, 4) ? 2 * STEP : STEP - SECOND;
    for (const [nth, step] of steps.slice(0, done).entries())
      for (const host of shuffle(stream, servers))
        secure(begun + nth * STEP + below(stream, lasting / MILLISECOND) * MILLISECOND, host, step);
  }
  addStranger(draw("security", "stranger"), { servers, lines, add });
  addGuest(draw("security", "guest"), { servers, lines, add });
  if (calm || isOld) return;
  // A closed cluster asks at each connection whether a key still counts.
  const ending = draw("security", "ending");
  if (chance(ending, 1, 3)) {
    const term = (5 + below(ending, 20)) * SECOND;
    add(SECOND, { kind: "keys", host: "*", key: "second", term });
  }
  addLeaver(draw("security", "leaver"), { servers, lines, add });
  if (!chance(stream, 2, 3)) return;
  const host = servers[below(stream, servers.length)] as string;
  const at = moment(stream);
  add(at, { kind: "deceive", host, lasting: (3 + below(stream, 12)) * SECOND });
  if (!chance(stream, 1, 2) || lines.some(({ verb }) => deedOf(verb).kind === "leave")) return;
  // What was recorded before a start is sent after it.
  add(at + (2_000 + below(stream, 2_000)) * MILLISECOND, { kind: "restart", host });
}

/** A client whose key counts for one directory alone asks which servers have an image there. */
function addGuest(
  stream: Prng,
  { servers, lines, add }: Pick<SecurityOptions, "servers" | "lines" | "add">,
): void {
  const uploads = lines.flatMap(({ at, verb }) => (verb.kind === "upload" ? [{ at, path: verb.path }] : []));
  const upload = uploads[below(stream, Math.max(1, uploads.length))];
  if (upload === undefined || !chance(stream, 2, 3)) return;
  add(upload.at + (1_000 + below(stream, 8_000)) * MILLISECOND, {
    kind: "read",
    client: "c88",
    path: upload.path,
    wanted: "servers",
    isSigned: false,
    key: "second",
    asksOthers: true,
    deadline: DEFAULT_DEADLINE,
    from: sample(stream, servers, 1 + below(stream, 2)),
  });
}

/** The key of a user is removed while a mount of that user is connected. */
function addLeaver(
  stream: Prng,
  { servers, lines, add }: Pick<SecurityOptions, "servers" | "lines" | "add">,
): void {
  const upload = lines.find(({ verb }) => verb.kind === "upload");
  if (upload?.verb.kind !== "upload" || !chance(stream, 1, 3)) return;
  const at = upload.at + (2_000 + below(stream, 4_000)) * MILLISECOND;
  add(at, {
    kind: "read",
    client: "c89",
    path: upload.verb.path,
    wanted: "blocks",
    lasts: 6 * SECOND,
    isSigned: false,
    key: "second",
    asksOthers: true,
    deadline: DEFAULT_DEADLINE,
    from: sample(stream, servers, 1 + below(stream, 2)),
  });
  add(at + below(stream, 4_000) * MILLISECOND, { kind: "keys", host: "*", key: "second", term: "no" });
}

/** A client whose key no server knows reads what another one has uploaded. */
function addStranger(
  stream: Prng,
  { servers, lines, add }: Pick<SecurityOptions, "servers" | "lines" | "add">,
): void {
  const uploads = lines.flatMap(({ at, verb }) => (verb.kind === "upload" ? [{ at, path: verb.path }] : []));
  const upload = uploads[below(stream, Math.max(1, uploads.length))];
  if (upload === undefined || !chance(stream, 1, 2)) return;
  add(upload.at + (1_000 + below(stream, 8_000)) * MILLISECOND, {
    kind: "read",
    client: "c87",
    path: upload.path,
    wanted: chance(stream, 1, 2) ? "names" : "tree",
    isSigned: false,
    key: "stranger",
    asksOthers: chance(stream, 1, 2),
    deadline: DEFAULT_DEADLINE,
    from: sample(stream, servers, 1 + below(stream, 2)),
  });
}
