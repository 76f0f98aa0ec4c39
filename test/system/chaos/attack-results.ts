/**
 * Counts the outcomes of the simulated attacks in a chaos run. An attack that never reached a running server is a
 * failure, because it tested nothing.
 */
import { ATTACKS, type AttackKind, type AttackOrigin, ATTACK_ORIGINS } from "./fault-schedule.ts";

/** The result of one attack, which `hostile.ts` prints as a line of JSON. */
export type AttackResult = {
  readonly attack: AttackKind;
  readonly target: string;
  /** Start of the attack, in Unix milliseconds. */
  readonly begun: number;
  /** Number of datagrams, messages or connections that were sent. */
  readonly tries: number;
  /** Evidence that the attack reached the server, counted by kind. */
  readonly seen: Readonly<Record<string, number>>;
  /**
   * "away" means that the server was down or unreachable. "missed" means that it was up, but shows no evidence of the
   * attack.
   */
  readonly outcome: "reached" | "away" | "missed";
  readonly how: string;
};
export type AttackCount = {
  attacks: number;
  reached: number;
  away: number;
  missed: number;
  tries: number;
  readonly seen: Record<string, number>;
};

export class AttackTally {
  readonly #counts = new Map<string, AttackCount>();

  /**
   * Records the result of an attack.
   * @param upSince Unix time in milliseconds since which the server has run without interruption
   * @returns a description of the failure, or null if there is none
   */
  add(origin: AttackOrigin, result: AttackResult, upSince: number): string | null {
    const { attack, target, begun, tries, seen, how } = result;
    // The server may have restarted between the attacker's two status requests.
    const outcome = result.outcome === "missed" && upSince > begun ? "away" : result.outcome;
    const count = this.#counts.get(`${attack} ${origin}`) ?? newCount();
    this.#counts.set(`${attack} ${origin}`, count);
    count.attacks += 1;
    count[outcome] += 1;
    count.tries += tries;
    for (const [kind, times] of Object.entries(seen)) count.seen[kind] = (count.seen[kind] ?? 0) + times;
    return outcome === "missed"
      ? `${attack} from the ${origin} never reached ${target}: ${how || JSON.stringify({ tries, seen })}`
      : null;
  }

  /** Returns the counts for each combination of attack and origin, in the order of `ATTACKS`. */
  counts(): Readonly<Record<string, AttackCount>> {
    const names = ATTACKS.flatMap((attack) => ATTACK_ORIGINS.map((origin) => `${attack} ${origin}`));
    return Object.fromEntries(names.map((name) => [name, this.#counts.get(name) ?? newCount()]));
  }
}

function newCount(): AttackCount {
  return { attacks: 0, reached: 0, away: 0, missed: 0, tries: 0, seen: {} };
}
