/**
 * Generates scenarios with auto-clean. They use retention rules short enough to expire images within a run, keep lists
 * that change or break, servers that keep everything, and replays of old signatures.
 */
import { AUTO_CLEAN_RULES, type AutoCleanRules } from "../../script/retention-rules.ts";
import { KEEP_LIST_FORMATS } from "../../script/keep-lists.ts";
import {
  type GeneratorContext,
  generatorFor,
  type RandomHelpers,
  type ScenarioContext,
} from "../generator-context.ts";
import { FIRST_UPLOAD_MICROS } from "../workload/uploads.ts";
import { SECOND } from "../../../world/hosts/timeline.ts";

const CRASH_KINDS = ["weak", "ordered", "kept"];
export const AUTO_CLEAN_ONE_IN = 8; // One in this many runs enables auto-clean.

export function randomAutoCleanRules({ below, pick, chance }: RandomHelpers): AutoCleanRules {
  const min = 1 + below(2);
  return { min, max: pick([min, 2, 100]), recent: pick([1, 1, 2, 5, 30]) * SECOND, list: chance(2, 3) };
}

export function addAutoClean(original: ScenarioContext, rules: AutoCleanRules): void {
  const scenario = { ...original, paths: [...new Set(original.paths)] };
  const generator = generatorFor(scenario, "clean", "more");
  const { add, servers, uploads, paths, pick, below, chance, ms, randomTime } = generator;
  const defaults = { old: null, key: "known" } as const;
  // Replay an upload with its original timestamp or an earlier one. If the image has been removed, it must not come
  // back.
  for (let nth = 1 + below(2); nth > 0; nth--) {
    const { at, verb } = pick(uploads);
    const later = at + (8 + below(22)) * SECOND;
    const skew = verb.skew - (later - at) - below(2) * SECOND;
    add(later, { ...verb, ...defaults, client: `c${70 + nth}`, skew, to: [pick(servers)] });
  }
  // Roll back to an earlier version before the next retention check. The rollback must not reset the image's age.
  const last = Math.max(...uploads.map(({ at }) => at));
  const earlier = uploads.filter(({ at }) => at < last);
  if (earlier.length > 0 && chance(2, 3)) {
    const { verb } = pick(earlier);
    add(last + ms(300, 6_000), { ...verb, ...defaults, client: "c78" });
  }
  // Upload an image late in the run, when the other images have already expired.
  if (chance(1, 2)) {
    const { verb } = pick(uploads);
    add((15 + below(12)) * SECOND, { ...verb, ...defaults, client: "c79" });
  }
  if (rules.list)
    for (let nth = 1 + below(3); nth > 0; nth--) add(randomTime(), randomKeepLine(generator, paths));
  // Change the keep list between the retention checks, so that an image is condemned and then reprieved.
  const changes = generatorFor(scenario, "clean", "lists");
  if (rules.list && changes.chance(1, 2))
    for (let at = 10 * SECOND; at < 35 * SECOND; at += changes.ms(2_000, 9_000))
      add(at, randomKeepLine(changes, paths));
  for (const host of servers) add((24 + below(8)) * SECOND, `look ${host}`);
  if (scenario.isFaultFree) return;
  if (chance(1, 4))
    add(
      0,
      `config ${pick(servers)} clean=${chance(1, 2) ? "no" : AUTO_CLEAN_RULES.print(randomAutoCleanRules(generator))}`,
    );
  if (rules.list) addGrowingKeepList(generatorFor(scenario, "clean", "changes"));
  // Crash a server around its second or third retention check.
  if (chance(1, 2)) {
    const [host, at] = [pick(servers), (19 + 10 * below(2)) * SECOND + ms(0, 2_500)];
    add(at, `crash ${host} disk=${pick(CRASH_KINDS)}`);
    add(at + ms(0, 2_000), `start ${host}`);
    // Replay an old upload after the restart. If the server removed that image earlier, it must remember the removal.
    const [{ at: signedAt, verb }, replayAt] = [pick(uploads), at + ms(2_000, 3_000)];
    const skew = verb.skew - (replayAt - signedAt);
    if (chance(1, 2)) add(replayAt, { ...verb, ...defaults, skew, client: "c75", to: [host] });
  }
  // Fail the disk during a removal, after the tree has been hidden. The failure may last until the next start.
  if (chance(1, 2)) {
    const host = pick(servers);
    const when = `when ${host} removing call=rename:2`;
    add(
      FIRST_UPLOAD_MICROS,
      `${when} fail ${host} ${pick(["sync", "unlink", "*"])} io count=${pick([1, 2, 3, 1_000])}`,
    );
    if (chance(1, 2))
      add(
        FIRST_UPLOAD_MICROS,
        `${when} crash ${host} disk=${pick(CRASH_KINDS)}`,
        `${when} +1s start ${host}`,
      );
  }
}

/** Grows a keep list step by step, and then truncates its last name, so that what is left names a different image. */
function addGrowingKeepList({ add, servers, uploads, paths, pick, below, chance }: GeneratorContext): void {
  if (!chance(1, 3)) return;
  const [{ verb }, host] = [pick(uploads), pick(servers)];
  const base = verb.path.slice(0, verb.path.lastIndexOf("/"));
  for (const [nth, name] of ["w1", "w1x"].entries())
    add(
      FIRST_UPLOAD_MICROS,
      `upload c${47 + nth} ${base}/${name} #${407 + nth} mode=${verb.mode} to ${host}`,
    );
  const [at, format] = [(4 + below(12)) * SECOND, pick(KEEP_LIST_FORMATS)];
  for (const nth of [1, 2, 3])
    add(at + nth * SECOND, `keep ${host} ${paths.slice(0, nth).join()} as=${format}`);
  add(at + 4 * SECOND, `keep ${host} ${base}/w1x`);
  add(at + 5 * SECOND, `keep ${host} ${base}/w1x as=cut`);
}

/**
 * Uploads newer images late in a long run, so that retained images are removed while stale duplicate packets are
 * arriving.
 */
export function addLateRemovals({ add, servers, uploads, pick }: GeneratorContext, at: number): void {
  const host = pick(servers);
  for (const nth of [1, 2]) {
    const { verb } = pick(uploads);
    const path = `${verb.path.slice(0, verb.path.lastIndexOf("/"))}/late${nth}`;
    const client = `c${75 + nth}`;
    add(at, { ...verb, client, path, content: 75 + nth, mode: "append", skew: 0, old: null, key: "known" });
  }
  add(at, `when ${host} removing hang ${host} * for=3s`);
}

/** Returns a random `keep` line. If `host` is omitted, the line applies to a random server or to all servers. */
export function randomKeepLine(
  { servers, pick, pickMany, below, chance }: GeneratorContext,
  paths: readonly string[],
  host?: string,
): string {
  const randomHost = chance(1, 3) ? "*" : pick(servers);
  const names = pickMany(paths, below(Math.min(3, paths.length) + 1)).join() || "none";
  return `keep ${host ?? randomHost} ${chance(1, 3) ? "broken" : `${names} as=${pick(KEEP_LIST_FORMATS)}`}`;
}
