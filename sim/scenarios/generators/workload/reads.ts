/**
 * Generates clients that read uploaded images: in an idle cluster, during replication, and while their servers fail.
 */
import { randomBelow, chance, type Prng, sample } from "../../../../kernel/core/base/prng.ts";
import { pickOne } from "../generator-context.ts";
import { fileNameOf } from "../../../world/disk/content/generated-trees.ts";
import {
  type ScriptAction,
  DEFAULT_DEADLINE_MICROS,
  type ReadVerb,
  type UploadVerb,
  type Verb,
} from "../../script/script.ts";
import { MILLISECOND, SECOND } from "../../../world/hosts/timeline.ts";

const READS_ONE_IN = 3; // One in this many runs has reading clients.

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

export function addReads({
  draw,
  servers,
  uploads,
  isFaultFree,
  append,
  lasting: randomDuration,
  add,
}: ReadOptions): void {
  if (!chance(draw("reads"), 1, READS_ONE_IN)) return;
  const count = 1 + randomBelow(draw("reads", "count"), 2);
  for (let nth = 1; nth <= count; nth++) {
    const stream = draw("reads", String(nth));
    const upload = pickOne(stream, uploads);
    const at =
      upload.at +
      (chance(stream, 1, 3) ? randomBelow(stream, 500) : 500 + randomBelow(stream, 6_000)) * MILLISECOND;
    const mountStream = draw("reads", String(nth), "open");
    const lasts = chance(mountStream, 1, 3) ? (2 + randomBelow(mountStream, 20)) * SECOND : null;
    const read: ReadVerb = {
      kind: "read",
      client: `c8${nth}`,
      path: upload.verb.path,
      wanted: randomReadTarget(stream, upload.verb),
      ...(lasts === null ? {} : { wanted: "blocks", lasts }),
      isSigned: chance(stream, 1, 3),
      asksOthers: chance(stream, 3, 4),
      deadline: chance(stream, 1, 5) ? (1 + randomBelow(stream, 5)) * SECOND : DEFAULT_DEADLINE_MICROS,
      from: sample(stream, servers, chance(stream, 1, 4) ? 1 : 2 + randomBelow(stream, 2)),
    };
    add(at, read);
    if (!isFaultFree && chance(stream, 2, 3))
      addReadFault(stream, at, read, upload.verb, { append, lasting: randomDuration, add }, 9);
    if (isFaultFree || lasts === null) continue;
    for (let more = 0; more < 3; more++)
      addReadFault(
        mountStream,
        at + randomBelow(mountStream, lasts),
        read,
        upload.verb,
        { append, lasting: randomDuration, add },
        more,
      );
  }
}

function randomReadTarget(stream: Prng, { files }: UploadVerb): ReadVerb["wanted"] {
  const kind = randomBelow(stream, 8);
  if (kind < 4) return "tree";
  if (kind === 4) return chance(stream, 1, 2) ? "names" : "servers";
  const fileName = fileNameOf(randomBelow(stream, files + 1));
  return { file: kind < 7 ? fileName : pickOne(stream, ["number", "sub1", "link", "number/x", "missing"]) };
}

/** Disrupts a read: one of its servers crashes, becomes unreachable, or receives a newer version. */
function addReadFault(
  stream: Prng,
  readAt: number,
  { client, from }: ReadVerb,
  upload: UploadVerb,
  { append, lasting: randomDuration, add }: Pick<ReadOptions, "append" | "lasting" | "add">,
  nth: number,
): void {
  const host = pickOne(stream, from);
  const at = readAt + randomBelow(stream, 80) * MILLISECOND;
  /** Adds the fault either at a fixed time, or when the server starts serving a request. */
  const inject = (action: ScriptAction): void => {
    if (chance(stream, 1, 3)) return add(at, action);
    const nth = 1 + randomBelow(stream, 2); // 1 hits the index request, 2 the block request
    const delay = chance(stream, 2, 3) ? 0 : randomBelow(stream, 4) * MILLISECOND;
    add(readAt, { kind: "when", host, phase: "serving", nth, call: null, delay, deed: action });
  };
  const later = readAt + SECOND + randomDuration(stream);
  switch (randomBelow(stream, 6)) {
    case 0:
    case 1:
      inject({ kind: "crash", host, disk: chance(stream, 1, 2) ? "kept" : "weak" });
      return add(later, { kind: "start", host, machine: null });
    case 2:
      return inject({ kind: "reset", from: host, to: client });
    case 3:
      inject({ kind: "pause", host });
      return add(later, { kind: "resume", host });
    case 4:
      inject({ kind: "cut", from: host, to: client, oneWay: false });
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
