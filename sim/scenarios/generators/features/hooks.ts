/**
 * Generates the hooks of a scenario: which versions they reject, their timeout, and crashes while a hook is running.
 */
import { chance as drawn } from "../../../../kernel/core/base/prng.ts";
import type { HookRules } from "../../script/hook-rules.ts";
import { type Line, actionsOf } from "../../script/script.ts";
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
  const uploaded = actionsOf({ lines }).flatMap((action) =>
    action.kind === "upload" ? [action.content] : [],
  );
  const contents = [...new Set(uploaded)].toSorted((a, b) => a - b);
  const randomContents = (name: string, outOf: number): readonly number[] =>
    contents.filter((content) => drawn(draw("hooks", name, String(content)), 1, outOf));
  const generator = generatorFor(scenario, "hooks", "mixed");
  const [hookless = "n1"] = generator.pickMany(servers, 1);
  const isConfigured = lines.some(({ verb }) => verb.kind === "config" && verb.host === hookless);
  if (generator.chance(1, 3) && !isConfigured) add(0, `config ${hookless} hooks=no`);
  const timeoutGenerator = generatorFor(scenario, "hooks", "timeout");
  const timeout = timeoutGenerator.chance(1, 2) ? timeoutGenerator.ms(200, 2_800) : null;
  addCrashesDuringHooks(generatorFor(scenario, "hooks", "faults"));
  if (!hasAutoClean) addHookReloads(generatorFor(scenario, "hooks", "changes"));
  return {
    check: hasCheck ? randomContents("refused", 3) : null,
    after: hasAfter ? randomContents("failed", 6) : null,
    timeout,
  };
}

function addCrashesDuringHooks(generator: GeneratorContext): void {
  const { add, servers, pickMany, below, chance, randomTime, randomDuration } = generator;
  for (let nth = below(3); nth > 0; nth--) {
    const [[host = "n1"], at, disk] = [pickMany(servers, 1), randomTime(), chance(1, 2) ? "kept" : "weak"];
    const [isRestart, ms] = [chance(1, 4), below(30)];
    const action = isRestart ? `restart ${host}` : `crash ${host} disk=${disk}`;
    add(at, `when ${host} hooking nth=${1 + below(2)} +${ms}ms ${action}`);
    if (!isRestart) add(at + randomDuration(), `start ${host}`);
  }
}

/** Removes a running server's hooks, at a random time or while one is running, and usually restores them later. */
function addHookReloads(generator: GeneratorContext): void {
  const { add, servers, pickMany, chance, randomTime, randomDuration } = generator;
  if (!chance(1, HOOK_RELOAD_ONE_IN)) return;
  const [[host = "n1"], at] = [pickMany(servers, 1), randomTime()];
  add(at, `${chance(1, 2) ? "" : `when ${host} hooking`} reload ${host} hooks=no`);
  if (chance(3, 4)) add(at + randomDuration(), `reload ${host} hooks=yes`);
}
