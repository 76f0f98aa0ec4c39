/**
 * Generates the hooks of a scenario: which versions they reject, their timeout, and crashes while a hook is running.
 */
import { chance as drawn } from "../../kernel/prng.ts";
import type { HookRules } from "../script/hook-rules.ts";
import { deedOf, type Line } from "../script/script.ts";
import { SECOND } from "../world/timeline.ts";
import { type Dice, diceOf, type Plan } from "./dice.ts";

export const HOOKED = 4; // One in this many runs has hooks.
const CHANGED = 3; // In one in this many runs with hooks, a server's hooks are temporarily removed.

/** Returns random hook rules and adds related faults. In a fault-free scenario, every hook succeeds quickly. */
export function addHooks(plan: Plan, lines: readonly Line[]): HookRules {
  const { draw, servers, hasAutoClean: cleaned, isFaultFree: calm, add } = plan;
  const which = diceOf(plan, "hooks", "rules").below(4);
  const hasCheck = which !== 1;
  const hasAfter = which !== 0;
  if (calm) return { check: hasCheck ? [] : null, after: hasAfter ? [] : null, timeout: null };
  const contents = [
    ...new Set(
      lines.flatMap(({ verb }) => {
        const deed = deedOf(verb);
        return deed.kind === "upload" ? [deed.content] : [];
      }),
    ),
  ].toSorted((a, b) => a - b);
  const some = (name: string, outOf: number): readonly number[] =>
    contents.filter((content) => drawn(draw("hooks", name, String(content)), 1, outOf));
  const mixed = diceOf(plan, "hooks", "mixed");
  const [hookless = "n1"] = mixed.pickMany(servers, 1);
  const isConfigured = lines.some(({ verb }) => verb.kind === "config" && verb.host === hookless);
  const refused = some("refused", 3);
  if (mixed.chance(1, 3) && !isConfigured) {
    add(0, `config ${hookless} hooks=no`);
    const checked = servers.filter((each) => each !== hookless);
    if (hasCheck && !cleaned) addRefused({ ...mixed, servers: checked }, lines, refused);
  }
  const slow = diceOf(plan, "hooks", "timeout");
  const timeout = slow.chance(1, 2) ? slow.ms(200, 2_800) : null;
  addEnds(diceOf(plan, "hooks", "faults"));
  if (!cleaned) addChanges(diceOf(plan, "hooks", "changes"));
  return {
    check: hasCheck ? refused : null,
    after: hasAfter ? some("failed", 6) : null,
    timeout,
  };
}

function addEnds({ add, servers, pickMany: some, below, chance, randomTime: moment, randomDuration: lasting }: Dice): void {
  for (let nth = below(3); nth > 0; nth--) {
    const [[host = "n1"], at, disk] = [some(servers, 1), moment(), chance(1, 2) ? "kept" : "weak"];
    const [isRestart, ms] = [chance(1, 4), below(30)];
    const deed = isRestart ? `restart ${host}` : `crash ${host} disk=${disk}`;
    add(at, `when ${host} hooking nth=${1 + below(2)} +${ms}ms ${deed}`);
    if (!isRestart) add(at + lasting(), `start ${host}`);
  }
}

/** Removes a running server's hooks, at a random time or while one is running, and usually restores them later. */
function addChanges({ add, servers, pickMany: some, chance, randomTime: moment, randomDuration: lasting }: Dice): void {
  if (!chance(1, CHANGED)) return;
  const [[host = "n1"], at] = [some(servers, 1), moment()];
  add(at, `${chance(1, 2) ? "" : `when ${host} hooking`} reload ${host} hooks=no`);
  if (chance(3, 4)) add(at + lasting(), `reload ${host} hooks=yes`);
}

/**
 * Tests that a server remembers a rejected version. A server without a check hook keeps offering that version, while
 * the rejecting server receives an older version and restarts.
 */
function addRefused(
  { add, servers, pickMany: some, chance, ms }: Dice,
  lines: readonly Line[],
  refused: readonly number[],
): void {
  const uploads = lines.flatMap(({ at, verb }) =>
    verb.kind === "upload" && verb.mode === "replace" && refused.includes(verb.content) ? [{ at, verb }] : [],
  );
  const [upload] = some(uploads, 1);
  const [host] = some(servers, 1);
  if (upload === undefined || host === undefined) return;
  const { at, verb } = upload;
  const { client: _, confirm: _confirm, looks: _looks, ...same } = verb;
  const later = ms(3_000, 2_000);
  const skew = verb.skew - later - ms(1, 300);
  const older = { ...same, client: "c58", content: 580, files: 1, bytes: 200, old: null, skew, to: [host] };
  if (chance(2, 3)) add(at + later, older);
  add(at + later + SECOND + ms(0, 3_000), `restart ${host}`);
}
