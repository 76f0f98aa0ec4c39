/**
 * Generates clusters with cluster keys: closed from the start, migrating from open to closed mode, or rotating their
 * key.
 *
 * The simulated operator reconfigures one server at a time, may stop halfway, and may start a step before the previous
 * one is complete.
 */
import { deedOf, type Line } from "../script/script.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";
import { type Dice, diceOf, type Plan, yesNo } from "./dice.ts";

export const SECURED = 6; // One in this many runs has cluster keys.

const CHANGE_OVER = ["mixed keys=K1", "closed keys=K1"];
const ROTATION = ["closed keys=K1,K2", "closed keys=K2,K1", "closed keys=K2"];
const STEP = 6 * SECOND;

/** Adds security modes and related faults to a scenario. `lines` contains the lines generated so far. */
export function addSecurity(first: Plan, lines: readonly Line[]): void {
  const uploads = lines.flatMap(({ at, verb }) => (verb.kind === "upload" ? [{ at, verb }] : []));
  const plan = { ...first, uploads };
  const { add, servers, isFaultFree: calm, pick: one, shuffled: mixed, below, chance, ms, randomTime: moment } = diceOf(plan, "security", "shape");
  const isOld = lines.some(({ verb }) => verb.kind === "config" && verb.old === true);
  const story = below(4);
  // Use mixed mode if there is a 0.6.12 server, because such a server cannot join a closed cluster.
  if (calm || isOld || story === 0) {
    add(0, `secure * ${isOld || chance(1, 3) ? "mixed" : "closed"} keys=K1`);
    // Some servers are new: they have the key but no configured mode, so they adopt the mode of their peers.
    const fresh = diceOf(plan, "security", "new");
    const count = calm || fresh.chance(1, 3) ? 0 : 1 + fresh.below(Math.max(1, servers.length - 1));
    for (const host of fresh.pickMany(servers, count)) add(0, `secure ${host} mixed keys=K1 follows=yes`);
  } else {
    const steps = story === 1 ? CHANGE_OVER : ROTATION;
    if (story > 1) add(0, "secure * closed keys=K1");
    else if (chance(1, 2)) add(0, "secure * mixed keys=K1");
    const done = 1 + below(steps.length);
    const begun = (1 + below(4)) * SECOND;
    // Sometimes let steps overlap, so that one server falls a step or more behind the others.
    const lasting = chance(1, 4) ? 2 * STEP : STEP - SECOND;
    for (const [nth, step] of steps.slice(0, done).entries())
      for (const host of mixed(servers))
        add(begun + nth * STEP + ms(0, lasting / MILLISECOND), `secure ${host} ${step}`);
  }
  addStranger(diceOf(plan, "security", "stranger"));
  addGuest(diceOf(plan, "security", "guest"));
  if (calm || isOld) return;
  // Let a user key expire during the run, because a closed cluster checks its validity on every connection.
  const ending = diceOf(plan, "security", "ending");
  if (ending.chance(1, 3)) add(SECOND, `keys * second=${5 + ending.below(20)}s`);
  addLeaver(diceOf(plan, "security", "leaver"));
  if (!chance(2, 3)) return;
  const [host, at] = [one(servers), moment()];
  add(at, `deceive ${host} for=${3 + below(12)}s`);
  if (!chance(1, 2) || lines.some(({ verb }) => deedOf(verb).kind === "leave")) return;
  // Restart the server, so that datagrams recorded before the restart are replayed after it.
  add(at + ms(2_000, 2_000), `restart ${host}`);
}

/**
 * Adds a client whose key is valid for only one base directory, and which queries which servers have an image there.
 */
function addGuest(dice: Dice): void {
  const { add, uploads, pick: one, chance, ms } = dice;
  const { at, verb } = one(uploads);
  if (chance(2, 3)) add(at + ms(1_000, 8_000), `read c88 ${verb.path} servers=yes key=second ${from(dice)}`);
}

/** Revokes a user's key while that user has a mount connected. */
function addLeaver(dice: Dice): void {
  const { add, chance, ms } = dice;
  const [upload] = dice.uploads;
  if (upload === undefined || !chance(1, 3)) return;
  const at = upload.at + ms(2_000, 4_000);
  add(at, `read c89 ${upload.verb.path} blocks=6s key=second ${from(dice)}`);
  add(at + ms(0, 4_000), "keys * second=no");
}

/** Adds a client that tries to read an image with a key that no server knows. */
function addStranger(dice: Dice): void {
  const { add, uploads, pick: one, chance, ms } = dice;
  const { at, verb } = one(uploads);
  const options = (): string => `list=${yesNo(chance(1, 2))} key=stranger others=${yesNo(chance(1, 2))}`;
  if (chance(1, 2)) add(at + ms(1_000, 8_000), `read c87 ${verb.path} ${options()} ${from(dice)}`);
}

function from({ servers, pickMany: some, below }: Dice): string {
  return `from ${some(servers, 1 + below(2)).join(" ")}`;
}
