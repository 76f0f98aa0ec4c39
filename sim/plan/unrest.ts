/**
 * Generates extra faults for user-defined protocols that have no uploads.
 *
 * The usual faults target uploads. These target the state that servers keep about each other: during a partition,
 * servers crash and restart so quickly that their peers do not notice.
 */
import { keyed } from "../../kernel/prng.ts";
import type { Line, Script } from "../script/script.ts";
import { drawsOf, verbOf } from "./dice.ts";

const ROUNDS_MAX = 4;

export function unrestOf({ seed, cluster }: Script): readonly Line[] {
  const { below, chance, pick: one, shuffled: mixed, ms } = drawsOf(keyed(seed, "unrest"));
  const servers = Array.from({ length: cluster.nodes }, (_, at) => `n${at + 1}`);
  const lines: Line[] = [];
  const add = (at: number, text: string): void => void lines.push({ at, verb: verbOf(text) });
  for (let round = below(ROUNDS_MAX + 1); round > 0; round--) {
    const [host = "n1", other = "*"] = mixed(servers);
    const [at, lasting] = [ms(2_000, 20_000), 500 + below(8_000)];
    const ends = `${host}${chance(1, 4) ? ">" : " "}${one([other, "*"])}`;
    add(at, `cut ${ends}`);
    add(at + ms(lasting, 1), `heal ${ends}`);
    const soon = at + ms(0, one([100, lasting]));
    for (const each of servers.filter((name) => name !== host && chance(2, 3))) {
      const crashAt = soon + ms(0, 300);
      add(crashAt, `crash ${each} disk=${one(["kept", "weak"])}`);
      add(crashAt + ms(1, 200), `start ${each}`);
    }
  }
  return lines;
}
