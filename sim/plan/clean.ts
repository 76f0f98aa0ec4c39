/**
 * Generates scenarios with auto-clean. They use retention rules short enough to expire images within a run, keep lists
 * that change or break, servers that keep everything, and replays of old signatures.
 */
import { CLEAN_RULES, type CleanRules } from "../script/retention-rules.ts";
import { KEEP_FORMS } from "../script/keep-lists.ts";
import { type Dice, diceOf, type Draws, type Plan } from "./dice.ts";
import { BEGIN } from "./uploads.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";

const DAY_SECONDS = 86_400;
const CRASHES = ["weak", "ordered", "kept"];
export const CLEAN = 8; // One in this many runs enables auto-clean.

export function drawRules({ below, pick: one, chance }: Draws): CleanRules {
  const min = 1 + below(2);
  return { min, max: one([min, 2, 100]), recent: one([1, 1, 2, 5, 30]) * SECOND, list: chance(2, 3) };
}

export function addClean(all: Plan, rules: CleanRules): void {
  const plan = { ...all, paths: [...new Set(all.paths)] };
  const dice = diceOf(plan, "clean", "more");
  const { add, servers, uploads, paths, pick: one, below, chance, ms, randomTime: moment } = dice;
  const known = { old: null, key: "known" } as const;
  // Replay an upload with its original timestamp or an earlier one. If the image has been removed, it must not come
  // back.
  for (let nth = 1 + below(2); nth > 0; nth--) {
    const { at, verb } = one(uploads);
    const later = at + (8 + below(22)) * SECOND;
    const skew = verb.skew - (later - at) - below(2) * SECOND;
    add(later, { ...verb, ...known, client: `c${70 + nth}`, skew, to: [one(servers)] });
  }
  // Roll back to an earlier version before the next retention check. The rollback must not reset the image's age.
  const last = Math.max(...uploads.map(({ at }) => at));
  const earlier = uploads.filter(({ at }) => at < last);
  if (earlier.length > 0 && chance(2, 3)) {
    const { verb } = one(earlier);
    add(last + ms(300, 6_000), { ...verb, ...known, client: "c78" });
  }
  // Upload an image late in the run, when the other images have already expired.
  if (chance(1, 2)) {
    const { verb } = one(uploads);
    add((15 + below(12)) * SECOND, { ...verb, ...known, client: "c79" });
  }
  if (rules.list) for (let nth = 1 + below(3); nth > 0; nth--) add(moment(), drawKeep(dice, paths));
  for (const host of servers) add((24 + below(8)) * SECOND, `look ${host}`);
  if (plan.isFaultFree) return;
  if (chance(1, 4))
    add(0, `config ${one(servers)} clean=${chance(1, 2) ? "no" : CLEAN_RULES.print(drawRules(dice))}`);
  addAbsence(diceOf(plan, "clean", "away"));
  addChanges(diceOf(plan, "clean", "changes"), rules);
  if (rules.list) addListed(diceOf(plan, "clean", "listed"));
  // Crash a server around its second or third retention check.
  if (chance(1, 2)) {
    const [host, at] = [one(servers), (19 + 10 * below(2)) * SECOND + ms(0, 2_500)];
    add(at, `crash ${host} disk=${one(CRASHES)}`);
    add(at + ms(0, 2_000), `start ${host}`);
    // Replay an old upload after the restart. If the server removed that image earlier, it must remember the removal.
    const [{ at: signed, verb }, again] = [one(uploads), at + ms(2_000, 3_000)];
    if (chance(1, 2))
      add(again, { ...verb, ...known, skew: verb.skew - (again - signed), client: "c75", to: [host] });
  }
  // Fail the disk during a removal, after the tree has been hidden. The failure may last until the next start.
  if (chance(1, 2)) {
    const host = one(servers);
    const when = `when ${host} removing call=rename:2`;
    add(BEGIN, `${when} fail ${host} ${one(["sync", "unlink", "*"])} io count=${one([1, 2, 3, 1_000])}`);
    if (chance(1, 2)) add(BEGIN, `${when} crash ${host} disk=${one(CRASHES)}`, `${when} +1s start ${host}`);
  }
  // Crash between the steps of a removal, at or near the rename of the floor or of the image.
  if (chance(1, 3)) {
    const [host, call] = [one(servers), chance(1, 2) ? `rename:${1 + below(2)}` : `*:${12 + below(14)}`];
    const when = `when ${host} removing nth=${1 + below(2)} call=${call}`;
    add(BEGIN, `${when} crash ${host} disk=${one(CRASHES)}`, `${when} +1s start ${host}`);
  }
}

/** Adds a removed image to the keep list, so that it must be fetched again from a server that still has it. */
function addListed({ add, servers, paths, pickMany: some, below, chance }: Dice): void {
  if (!chance(1, 4)) return;
  const [host = "n1", other = "n2"] = some(servers, 2);
  const at = (22 + below(10)) * SECOND;
  add(0, `config ${other} clean=no`);
  add(at, `keep ${host} ${paths.join()}`);
  add(at + (6 + below(4)) * SECOND, `restart ${host}`);
}

/**
 * Changes the keep list or the rules while one removal is running and others are queued, and grows a keep list step by
 * step.
 */
function addChanges(dice: Dice, rules: CleanRules): void {
  const { add, servers, uploads, paths, pick: one, below, chance } = dice;
  if (!chance(1, 2)) return;
  // Upload more images than a server removes concurrently.
  const { verb } = one(uploads);
  const base = verb.path.slice(0, verb.path.lastIndexOf("/"));
  const small = { ...verb, files: 0, bytes: 1, old: null, skew: 0, key: "known" } as const;
  for (let nth = 1; nth <= 7; nth++)
    add(BEGIN + nth * 20 * MILLISECOND, {
      ...small,
      client: `c${40 + nth}`,
      path: `${base}/w${nth}`,
      content: 400 + nth,
    });
  const host = one(servers);
  const when = `when ${host} removing`;
  // Crash during a removal, and fail the disk when the next start tries to finish it.
  if (chance(1, 3)) {
    const deeds = [`crash ${host} disk=kept`, `fail ${host} unlink io count=1000`, `+1s start ${host}`];
    return add(BEGIN, ...deeds.map((deed) => `${when} call=rename:1 ${deed}`));
  }
  // Fail the disk at the first step of a removal, or after the last step.
  if (chance(1, 2)) {
    const last = `${when} call=unlink:${1 + below(2)} fail ${host} sync io`;
    add(BEGIN, chance(1, 2) ? `${when} fail ${host} rename io` : last);
  }
  if (chance(1, 3)) {
    add(BEGIN, `${when} reload ${host} clean=${CLEAN_RULES.print(drawRules(dice))}`);
    add(BEGIN, `${when} +3s reload ${host} clean=${CLEAN_RULES.print(rules)}`);
  }
  if (!rules.list || chance(1, 3)) return;
  add(BEGIN, `${when} ${drawKeep(dice, paths, host)}`);
  const [at, form] = [(4 + below(12)) * SECOND, one(KEEP_FORMS)];
  for (const nth of [1, 2, 3])
    add(at + nth * SECOND, `keep ${host} ${paths.slice(0, nth).join()} as=${form}`);
  // Truncate the last name in the keep list, so that the remainder is the name of another image.
  add(BEGIN, { ...small, client: "c48", path: `${base}/w1x`, content: 408 });
  add(at + 4 * SECOND, `keep ${host} ${base}/w1x`);
  add(at + 5 * SECOND, `keep ${host} ${base}/w1x as=cut`);
}

/** Restarts a server with its clock more than a month ahead, and runs long enough for two retention checks. */
function addAbsence({ add, servers, pick: one, below, chance }: Dice): void {
  if (!chance(1, 6)) return;
  const [host, at] = [one(servers), (8 + below(8)) * SECOND];
  add(at, `crash ${host} disk=kept`);
  add(at + SECOND, `clock ${host} step=+${(31 + below(400)) * DAY_SECONDS}s`);
  add(at + 2 * SECOND, `start ${host}`);
  add(at + 30 * SECOND, { kind: "run" });
}

/**
 * Uploads newer images late in a long run, so that retained images are removed while stale duplicate packets are
 * arriving.
 */
export function addLate({ add, servers, uploads, pick: one }: Dice, at: number): void {
  const host = one(servers);
  for (const nth of [1, 2]) {
    const { verb } = one(uploads);
    const path = `${verb.path.slice(0, verb.path.lastIndexOf("/"))}/late${nth}`;
    const client = `c${75 + nth}`;
    add(at, { ...verb, client, path, content: 75 + nth, mode: "append", skew: 0, old: null, key: "known" });
  }
  add(at, `when ${host} removing hang ${host} * for=3s`);
}

/** Returns a random `keep` line. If `host` is omitted, the line applies to a random server or to all servers. */
export function drawKeep(
  { servers, pick: one, pickMany: some, below, chance }: Dice,
  paths: readonly string[],
  host?: string,
): string {
  const drawn = chance(1, 3) ? "*" : one(servers);
  const named = some(paths, below(Math.min(3, paths.length) + 1)).join() || "none";
  return `keep ${host ?? drawn} ${chance(1, 3) ? "broken" : `${named} as=${one(KEEP_FORMS)}`}`;
}
