/**
 * Clusters with keys: closed from the beginning, on their way from open to closed, or while their key is exchanged. An operator
 * does one server after the other, may stop half-way, and may begin a step before the one before is complete.
 */
import { deedOf, type Line } from "../script/script.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";
import { type Dice, diceOf, type Plan, yesNo } from "./dice.ts";

export const SECURED = 6; // one in so many runs has keys

const CHANGE_OVER = ["mixed keys=K1", "closed keys=K1"];
const ROTATION = ["closed keys=K1,K2", "closed keys=K2,K1", "closed keys=K2"];
const STEP = 6 * SECOND;

/** `lines`: what else is done. */
export function addSecurity(first: Plan, lines: readonly Line[]): void {
  const uploads = lines.flatMap(({ at, verb }) => (verb.kind === "upload" ? [{ at, verb }] : []));
  const plan = { ...first, uploads };
  const { add, servers, calm, one, mixed, below, chance, ms, moment } = diceOf(plan, "security", "shape");
  const isOld = lines.some(({ verb }) => verb.kind === "config" && verb.old === true);
  const story = below(4);
  // Servers of 0.6.12 stay outside of a closed cluster.
  if (calm || isOld || story === 0) {
    add(0, `secure * ${isOld || chance(1, 3) ? "mixed" : "closed"} keys=K1`);
    // New servers have the key, and no mode of their operator.
    const fresh = diceOf(plan, "security", "new");
    const count = calm || fresh.chance(1, 3) ? 0 : 1 + fresh.below(Math.max(1, servers.length - 1));
    for (const host of fresh.some(servers, count)) add(0, `secure ${host} mixed keys=K1 follows=yes`);
  } else {
    const steps = story === 1 ? CHANGE_OVER : ROTATION;
    if (story > 1) add(0, "secure * closed keys=K1");
    else if (chance(1, 2)) add(0, "secure * mixed keys=K1");
    const done = 1 + below(steps.length);
    const begun = (1 + below(4)) * SECOND;
    // What one server needs for a step may take longer than the others need for two.
    const lasting = chance(1, 4) ? 2 * STEP : STEP - SECOND;
    for (const [nth, step] of steps.slice(0, done).entries())
      for (const host of mixed(servers))
        add(begun + nth * STEP + ms(0, lasting / MILLISECOND), `secure ${host} ${step}`);
  }
  addStranger(diceOf(plan, "security", "stranger"));
  addGuest(diceOf(plan, "security", "guest"));
  if (calm || isOld) return;
  // A closed cluster asks at each connection whether a key still counts.
  const ending = diceOf(plan, "security", "ending");
  if (ending.chance(1, 3)) add(SECOND, `keys * second=${5 + ending.below(20)}s`);
  addLeaver(diceOf(plan, "security", "leaver"));
  if (!chance(2, 3)) return;
  const [host, at] = [one(servers), moment()];
  add(at, `deceive ${host} for=${3 + below(12)}s`);
  if (!chance(1, 2) || lines.some(({ verb }) => deedOf(verb).kind === "leave")) return;
  // What was recorded before a start is sent after it.
  add(at + ms(2_000, 2_000), `restart ${host}`);
}

/** A client whose key counts for one directory alone asks which servers have an image there. */
function addGuest(dice: Dice): void {
  const { add, uploads, one, chance, ms } = dice;
  const { at, verb } = one(uploads);
  if (chance(2, 3)) add(at + ms(1_000, 8_000), `read c88 ${verb.path} servers=yes key=second ${from(dice)}`);
}

/** The key of a user is removed while a mount of that user is connected. */
function addLeaver(dice: Dice): void {
  const { add, chance, ms } = dice;
  const [upload] = dice.uploads;
  if (upload === undefined || !chance(1, 3)) return;
  const at = upload.at + ms(2_000, 4_000);
  add(at, `read c89 ${upload.verb.path} blocks=6s key=second ${from(dice)}`);
  add(at + ms(0, 4_000), "keys * second=no");
}

/** A client whose key no server knows reads what another one has uploaded. */
function addStranger(dice: Dice): void {
  const { add, uploads, one, chance, ms } = dice;
  const { at, verb } = one(uploads);
  const options = (): string => `list=${yesNo(chance(1, 2))} key=stranger others=${yesNo(chance(1, 2))}`;
  if (chance(1, 2)) add(at + ms(1_000, 8_000), `read c87 ${verb.path} ${options()} ${from(dice)}`);
}

function from({ servers, some, below }: Dice): string {
  return `from ${some(servers, 1 + below(2)).join(" ")}`;
}
