/**
 * Generates clients that read uploaded images: in an idle cluster, during replication, and while their servers fail.
 */

import { chance as drawn, randomBelow } from "../../../../kernel/core/base/prng.ts";
import { type ScenarioContext, generatorFor, type GeneratorContext } from "../generator-context.ts";
import { SECOND, MILLISECOND } from "../../../world/hosts/timeline.ts";
import type { UploadVerb, ReadVerb } from "../../script/script.ts";
import { fileNameOf } from "../../../world/disk/content/generated-trees.ts";
import { DEFAULT_DEADLINE_MICROS } from "../../script/action-verbs.ts";

const READS_ONE_IN = 3; // One in this many runs has reading clients.

export function addReads(scenario: ScenarioContext): void {
  const { draw, servers, uploads, isFaultFree, add } = scenario;
  if (!drawn(draw("reads"), 1, READS_ONE_IN)) return;
  const count = 1 + randomBelow(draw("reads", "count"), 2);
  for (let nth = 1; nth <= count; nth++) {
    const generator = generatorFor(scenario, "reads", String(nth));
    const { below, chance, pick, pickMany, ms } = generator;
    const upload = pick(uploads);
    const at = upload.at + (chance(1, 3) ? ms(0, 500) : ms(500, 6_000));
    const mount = generatorFor(scenario, "reads", String(nth), "open");
    const lasts = mount.chance(1, 3) ? (2 + mount.below(20)) * SECOND : null;
    const read: ReadVerb = {
      kind: "read",
      client: `c8${nth}`,
      path: upload.verb.path,
      wanted: randomReadTarget(generator, upload.verb),
      ...(lasts === null ? {} : { wanted: "blocks", lasts }),
      isSigned: chance(1, 3),
      asksOthers: chance(3, 4),
      deadline: chance(1, 5) ? (1 + below(5)) * SECOND : DEFAULT_DEADLINE_MICROS,
      from: pickMany(servers, chance(1, 4) ? 1 : 2 + below(2)),
    };
    add(at, read);
    if (!isFaultFree && chance(2, 3)) addReadFault(generator, at, read, upload.verb, 9);
    if (isFaultFree || lasts === null) continue;
    for (let more = 0; more < 3; more++)
      addReadFault(mount, at + mount.below(lasts), read, upload.verb, more);
  }
}

function randomReadTarget(
  { below, chance, pick }: GeneratorContext,
  { files }: UploadVerb,
): ReadVerb["wanted"] {
  const kind = below(8);
  if (kind < 4) return "tree";
  if (kind === 4) return chance(1, 2) ? "names" : "servers";
  const fileName = fileNameOf(below(files + 1));
  return { file: kind < 7 ? fileName : pick(["number", "sub1", "link", "number/x", "missing"]) };
}

/** Disrupts a read: one of its servers crashes, becomes unreachable, or receives a newer version. */
function addReadFault(
  { add, append, below, chance, pick, ms, randomDuration }: GeneratorContext,
  readAt: number,
  { client, from }: ReadVerb,
  upload: UploadVerb,
  nth: number,
): void {
  const [host, at] = [pick(from), readAt + ms(0, 80)];
  const later = readAt + SECOND + randomDuration();
  /** Adds the fault either at a fixed time, or when the server starts serving the index (1) or a block (2). */
  const inject = (action: string, ...end: readonly string[]): void => {
    if (chance(1, 3)) add(at, action);
    else add(readAt, `when ${host} serving nth=${1 + below(2)} +${chance(2, 3) ? 0 : below(4)}ms ${action}`);
    add(later, ...end);
  };
  const kind = below(6);
  if (kind < 2) return inject(`crash ${host} disk=${chance(1, 2) ? "kept" : "weak"}`, `start ${host}`);
  if (kind === 2) return inject(`reset ${host} ${client}`);
  if (kind === 3) return inject(`pause ${host}`, `resume ${host}`);
  if (kind === 4) return inject(`cut ${host} ${client}`, `heal ${host} ${client}`);
  const newer = { ...upload, client: `${client}${nth}`, content: upload.content + 21 + nth, old: null };
  if (!append) add(Math.max(0, at - 40 * MILLISECOND), { ...newer, to: [host] });
}
