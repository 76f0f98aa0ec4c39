/**
 * Generates clusters with cluster keys: closed from the start, migrating from open to closed mode, or rotating their
 * key.
 *
 * The simulated operator reconfigures one server at a time, may stop halfway, and may start a step before the previous
 * one is complete.
 */
import { actionOfVerb, type Line } from "../../script/script.ts";
import { MILLISECOND, SECOND } from "../../../world/hosts/timeline.ts";
import { type GeneratorContext, generatorFor, type ScenarioContext, yesNo } from "../generator-context.ts";

export const CLUSTER_KEYS_ONE_IN = 6; // One in this many runs has cluster keys.

const MIGRATION_STEPS = ["mixed keys=K1", "closed keys=K1"];
const ROTATION_STEPS = ["closed keys=K1,K2", "closed keys=K2,K1", "closed keys=K2"];
const STEP_MICROS = 6 * SECOND;

/** Adds security modes and related faults to a scenario. `lines` contains the lines generated so far. */
export function addSecurity(original: ScenarioContext, lines: readonly Line[]): void {
  const uploads = lines.flatMap(({ at, verb }) => (verb.kind === "upload" ? [{ at, verb }] : []));
  const scenario = { ...original, uploads };
  const { add, servers, isFaultFree, pick, shuffled, below, chance, ms, randomTime } = generatorFor(
    scenario,
    "security",
    "shape",
  );
  const isOld = lines.some(({ verb }) => verb.kind === "config" && verb.old === true);
  const variant = below(4);
  // Use mixed mode if there is a 0.6.12 server, because such a server cannot join a closed cluster.
  if (isFaultFree || isOld || variant === 0) {
    add(0, `secure * ${isOld || chance(1, 3) ? "mixed" : "closed"} keys=K1`);
    // Some servers are new: they have the key but no configured mode, so they adopt the mode of their peers.
    const newServers = generatorFor(scenario, "security", "new");
    const count =
      isFaultFree || newServers.chance(1, 3) ? 0 : 1 + newServers.below(Math.max(1, servers.length - 1));
    for (const host of newServers.pickMany(servers, count))
      add(0, `secure ${host} mixed keys=K1 follows=yes`);
  } else {
    const steps = variant === 1 ? MIGRATION_STEPS : ROTATION_STEPS;
    if (variant > 1) add(0, "secure * closed keys=K1");
    else if (chance(1, 2)) add(0, "secure * mixed keys=K1");
    const stepCount = 1 + below(steps.length);
    const startAt = (1 + below(4)) * SECOND;
    // Sometimes let consecutive security changes overlap in time, so that one server is at least one change behind the
    // others.
    const stepDuration = chance(1, 4) ? 2 * STEP_MICROS : STEP_MICROS - SECOND;
    for (const [nth, step] of steps.slice(0, stepCount).entries())
      for (const host of shuffled(servers))
        add(startAt + nth * STEP_MICROS + ms(0, stepDuration / MILLISECOND), `secure ${host} ${step}`);
  }
  addUnknownKeyReader(generatorFor(scenario, "security", "stranger"));
  addRestrictedReader(generatorFor(scenario, "security", "guest"));
  if (isFaultFree || isOld) return;
  // Let a user key expire during the run, because a closed cluster checks its validity on every connection.
  const expiry = generatorFor(scenario, "security", "ending");
  if (expiry.chance(1, 3)) add(SECOND, `keys * second=${5 + expiry.below(20)}s`);
  addKeyRevocation(generatorFor(scenario, "security", "leaver"));
  if (!chance(2, 3)) return;
  const [host, at] = [pick(servers), randomTime()];
  add(at, `deceive ${host} for=${3 + below(12)}s`);
  if (!chance(1, 2) || lines.some(({ verb }) => actionOfVerb(verb).kind === "leave")) return;
  // Restart the server, so that datagrams recorded before the restart are replayed after it.
  add(at + ms(2_000, 2_000), `restart ${host}`);
}

/**
 * Adds a client whose key is valid for only one base directory, and which queries which servers have an image there.
 */
function addRestrictedReader(generator: GeneratorContext): void {
  const { add, uploads, pick, chance, ms } = generator;
  const { at, verb } = pick(uploads);
  if (chance(2, 3))
    add(at + ms(1_000, 8_000), `read c88 ${verb.path} servers=yes key=second ${fromClause(generator)}`);
}

/** Revokes a user's key while that user has a mount connected. */
function addKeyRevocation(generator: GeneratorContext): void {
  const { add, chance, ms } = generator;
  const [upload] = generator.uploads;
  if (upload === undefined || !chance(1, 3)) return;
  const at = upload.at + ms(2_000, 4_000);
  add(at, `read c89 ${upload.verb.path} blocks=6s key=second ${fromClause(generator)}`);
  add(at + ms(0, 4_000), "keys * second=no");
}

/** Adds a client that tries to read an image with a key that no server knows. */
function addUnknownKeyReader(generator: GeneratorContext): void {
  const { add, uploads, pick, chance, ms } = generator;
  const { at, verb } = pick(uploads);
  const options = (): string => `list=${yesNo(chance(1, 2))} key=stranger others=${yesNo(chance(1, 2))}`;
  if (chance(1, 2)) add(at + ms(1_000, 8_000), `read c87 ${verb.path} ${options()} ${fromClause(generator)}`);
}

function fromClause({ servers, pickMany, below }: GeneratorContext): string {
  return `from ${pickMany(servers, 1 + below(2)).join(" ")}`;
}
