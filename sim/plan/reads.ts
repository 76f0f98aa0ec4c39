/**
 * Generates clients that read uploaded images: in an idle cluster, during replication, and while their servers fail.
 */
import { below, chance, type Prng, sample } from "../../kernel/prng.ts";
import { one } from "./dice.ts";
import { fileNameOf } from "../disk/content.ts";
import { type Deed, DEFAULT_DEADLINE, type ReadVerb, type UploadVerb, type Verb } from "../script/script.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";

const READ = 3; // One in this many runs has reading clients.

export type ReadOptions = {
  readonly draw: (...identity: readonly string[]) => Prng;
  readonly servers: readonly string[];
  readonly uploads: readonly { readonly at: number; readonly verb: UploadVerb }[];
  /** True if the scenario must contain no faults. */
  readonly isFaultFree: boolean;
  readonly append: boolean;
  readonly lasting: (stream: Prng) => number;
  readonly add: (at: number, verb: Verb) => void;
};

export function addReads({ draw, servers, uploads, isFaultFree: calm, append, lasting, add }: ReadOptions): void {
  if (!chance(draw("reads"), 1, READ)) return;
  const count = 1 + below(draw("reads", "count"), 2);
  for (let nth = 1; nth <= count; nth++) {
    const stream = draw("reads", String(nth));
    const upload = one(stream, uploads);
    const at =
      upload.at + (chance(stream, 1, 3) ? below(stream, 500) : 500 + below(stream, 6_000)) * MILLISECOND;
    const open = draw("reads", String(nth), "open");
    const lasts = chance(open, 1, 3) ? (2 + below(open, 20)) * SECOND : null;
    const read: ReadVerb = {
      kind: "read",
      client: `c8${nth}`,
      path: upload.verb.path,
      wanted: drawWanted(stream, upload.verb),
      ...(lasts === null ? {} : { wanted: "blocks", lasts }),
      isSigned: chance(stream, 1, 3),
      asksOthers: chance(stream, 3, 4),
      deadline: chance(stream, 1, 5) ? (1 + below(stream, 5)) * SECOND : DEFAULT_DEADLINE,
      from: sample(stream, servers, chance(stream, 1, 4) ? 1 : 2 + below(stream, 2)),
    };
    add(at, read);
    if (!calm && chance(stream, 2, 3)) addTrouble(stream, at, read, upload.verb, { append, lasting, add }, 9);
    if (calm || lasts === null) continue;
    for (let more = 0; more < 3; more++)
      addTrouble(open, at + below(open, lasts), read, upload.verb, { append, lasting, add }, more);
  }
}

function drawWanted(stream: Prng, { files }: UploadVerb): ReadVerb["wanted"] {
  const kind = below(stream, 8);
  if (kind < 4) return "tree";
  if (kind === 4) return chance(stream, 1, 2) ? "names" : "servers";
  const drawn = fileNameOf(below(stream, files + 1));
  return { file: kind < 7 ? drawn : one(stream, ["number", "sub1", "link", "number/x", "missing"]) };
}

/** Disrupts a read: one of its servers crashes, becomes unreachable, or receives a newer version. */
function addTrouble(
  stream: Prng,
  begun: number,
  { client, from }: ReadVerb,
  upload: UploadVerb,
  { append, lasting, add }: Pick<ReadOptions, "append" | "lasting" | "add">,
  nth: number,
): void {
  const host = one(stream, from);
  const at = begun + below(stream, 80) * MILLISECOND;
  /** Adds the fault either at a fixed time, or when the server starts serving a request. */
  const hit = (deed: Deed): void => {
    if (chance(stream, 1, 3)) return add(at, deed);
    const nth = 1 + below(stream, 2); // 1 hits the index request, 2 the block request
    const delay = chance(stream, 2, 3) ? 0 : below(stream, 4) * MILLISECOND;
    add(begun, { kind: "when", host, phase: "serving", nth, call: null, delay, deed });
  };
  const later = begun + SECOND + lasting(stream);
  switch (below(stream, 6)) {
    case 0:
    case 1:
      hit({ kind: "crash", host, disk: chance(stream, 1, 2) ? "kept" : "weak" });
      return add(later, { kind: "start", host, machine: null });
    case 2:
      return hit({ kind: "reset", from: host, to: client });
    case 3:
      hit({ kind: "pause", host });
      return add(later, { kind: "resume", host });
    case 4:
      hit({ kind: "cut", from: host, to: client, oneWay: false });
      return add(later, { kind: "heal", from: host, to: client, oneWay: false });
    default:
      if (append) return;
      return add(Math.max(0, at - 40 * MILLISECOND), {
        ...upload,
        client: `${client}${nth}`,
        content: upload.content + 21 + nth,
        old: null,
        to: [host],
      });
  }
}
