/**
 * Generates the hooks of a scenario: which versions they reject, their timeout, and crashes while a hook is running.
 */
import { chance as drawn } from "../../../../kernel/core/base/prng.ts";
import type { HookRules } from "../../script/hook-rules.ts";
import { actionOfVerb, type Line } from "../../script/script.ts";
import { SECOND } from "../../../world/hosts/timeline.ts";
import { type GeneratorContext, generatorFor, type ScenarioContext } from "../generator-context.ts";

export const HOOKS_ONE_IN = 4; // One in this many runs has hooks.
const HOOK_RELOAD_ONE_IN = 3; // In one in this many runs with hooks, a server's hooks are temporarily removed.

/** Returns random hook rules and adds related faults. In a fault-free scenario, every hook succeeds quickly. */
export function addHooks(scenario: ScenarioContext, lines: readonly Line[]): HookRules {
  const { draw, servers, hasAutoClean, isFaultFree, add } = scenario;
  const which = generatorFor(scenario, "hooks", "rules").below(4);
  const hasCheck = which !== 1;
  const hasAfter = which !== 0;
  if (isFaultFree) return { check: hasCheck ? [] : null, after: hasAfter ? [] : null, timeout: null };
  const contents = [
    ...new Set(
      lines.flatMap(({ verb }) => {
        const action = actionOfVerb(verb);
        return action.kind === "upload" ? [action.content] : [];
      }),
    ),
  ].toSorted((a, b) => a - b);
  const randomContents = (name: string, outOf: number): readonly number[] =>
    contents.filter((content) => drawn(draw("hooks", name, String(content)), 1, outOf));
  const generator = generatorFor(scenario, "hooks", "mixed");
  const [hookless = "n1"] = generator.pickMany(servers, 1);
  const isConfigured = lines.some(({ verb }) => verb.kind === "config" && verb.host === hookless);
  const rejected = randomContents("refused", 3);
  if (generator.chance(1, 3) && !isConfigured) {
    add(0, `config ${hookless} hooks=no`);
    const serversWithCheck = servers.filter((each) => each !== hookless);
    if (hasCheck && !hasAutoClean)
      addRejectedVersionOffer({ ...generator, servers: serversWithCheck }, lines, rejected);
  }
  const timeoutGenerator = generatorFor(scenario, "hooks", "timeout");
  const timeout = timeoutGenerator.chance(1, 2) ? timeoutGenerator.ms(200, 2_800) : null;
  addCrashesDuringHooks(generatorFor(scenario, "hooks", "faults"));
  if (!hasAutoClean) addHookReloads(generatorFor(scenario, "hooks", "changes"));
  return {
    check: hasCheck ? rejected : null,
    after: hasAfter ? randomContents("failed", 6) : null,
    timeout,
  };
}

function addCrashesDuringHooks({
  add,
  servers,
  pickMany,
  below,
  chance,
  randomTime,
  randomDuration,
}: GeneratorContext): void {
  for (let nth = below(3); nth > 0; nth--) {
    const [[host = "n1"], at, disk] = [pickMany(servers, 1), randomTime(), chance(1, 2) ? "kept" : "weak"];
    const [isRestart, ms] = [chance(1, 4), below(30)];
    const action = isRestart ? `restart ${host}` : `crash ${host} disk=${disk}`;
    add(at, `when ${host} hooking nth=${1 + below(2)} +${ms}ms ${action}`);
    if (!isRestart) add(at + randomDuration(), `start ${host}`);
  }
}

/** Removes a running server's hooks, at a random time or while one is running, and usually restores them later. */
function addHookReloads({
  add,
  servers,
  pickMany,
  chance,
  randomTime,
  randomDuration,
}: GeneratorContext): void {
  if (!chance(1, HOOK_RELOAD_ONE_IN)) return;
  const [[host = "n1"], at] = [pickMany(servers, 1), randomTime()];
  add(at, `${chance(1, 2) ? "" : `when ${host} hooking`} reload ${host} hooks=no`);
  if (chance(3, 4)) add(at + randomDuration(), `reload ${host} hooks=yes`);
}

/**
 * Tests that a server remembers a rejected version. A server without a check hook keeps offering that version, while
 * the rejecting server receives an older version and restarts.
 */
function addRejectedVersionOffer(
  { add, servers, pickMany, chance, ms }: GeneratorContext,
  lines: readonly Line[],
  rejected: readonly number[],
): void {
  const uploads = lines.flatMap(({ at, verb }) =>
    verb.kind === "upload" && verb.mode === "replace" && rejected.includes(verb.content)
      ? [{ at, verb }]
      : [],
  );
  const [upload] = pickMany(uploads, 1);
  const [host] = pickMany(servers, 1);
  if (upload === undefined || host === undefined) return;
  const { at, verb } = upload;
  const { client: _, confirm: _confirm, looks: _looks, ...same } = verb;
  const later = ms(3_000, 2_000);
  const skew = verb.skew - later - ms(1, 300);
  const older = { ...same, client: "c58", content: 580, files: 1, bytes: 200, old: null, skew, to: [host] };
  if (chance(2, 3)) add(at + later, older);
  add(at + later + SECOND + ms(0, 3_000), `restart ${host}`);
}
