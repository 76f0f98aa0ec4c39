/**
 * Generates extra faults for user-defined protocols that have no uploads.
 *
 * The usual faults target uploads. These target the state that servers keep about each other: during a partition,
 * servers crash and restart so quickly that their peers do not notice.
 */
import { keyedPrng } from "../../../../kernel/core/base/prng.ts";
import { MILLISECOND } from "../../../world/hosts/timeline.ts";
import { type Line, type Script, serverNames } from "../../script/script.ts";
import { parseVerbText, randomOf } from "../generator-context.ts";

const ROUNDS_MAX = 4;

export function generateGenericFaults({ seed, cluster }: Script): readonly Line[] {
  const { below, oneIn, pick, shuffled } = randomOf(keyedPrng(seed, "unrest"));
  const servers = serverNames(cluster.nodes);
  const lines: Line[] = [];
  const add = (at: number, text: string): number => lines.push({ at, verb: parseVerbText(text) });
  const ms = (minMs: number, spreadMs: number): number => (minMs + below(spreadMs)) * MILLISECOND;
  for (let round = below(ROUNDS_MAX + 1); round > 0; round--) {
    const [host = "n1", other = "*"] = shuffled(servers);
    const [at, durationMs] = [ms(2_000, 20_000), 500 + below(8_000)];
    const ends = `${host}${oneIn(4) ? ">" : " "}${pick(other, "*")}`;
    add(at, `cut ${ends}`);
    add(at + ms(durationMs, 1), `heal ${ends}`);
    const soon = at + ms(0, pick(100, durationMs));
    for (const each of servers.filter((name) => name !== host && !oneIn(3))) {
      const crashAt = soon + ms(0, 300);
      add(crashAt, `crash ${each} disk=${pick("kept", "weak")}`);
      add(crashAt + ms(1, 200), `start ${each}`);
    }
  }
  return lines;
}
