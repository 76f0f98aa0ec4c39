/** Summarises the simulator's invariants at one moment of a scene, under the names of the guarantees. */
import type { ViolationCode } from "../invariants/violation.ts";
import { frameAt, type Scene } from "./scene.ts";

export type InvariantStatus = {
  readonly name: string;
  readonly meaning: string;
  /** Only convergence can be `pending`, because it is promised for the time after the faults. */
  readonly state: "holds" | "pending" | "violated";
};

type Group = { readonly name: string; readonly meaning: string; readonly codes: readonly ViolationCode[] };

const CONVERGENT: Group = {
  name: "Convergent",
  meaning: "all servers reach the newest version",
  codes: ["not_converged", "went_back", "older_taken"],
};
const OTHERS: Group = { name: "All others", meaning: "protocol, disk format and limits", codes: [] };
const GROUPS: readonly Group[] = [
  {
    name: "Signed",
    meaning: "only signed content is served",
    codes: ["unauthorised", "future_taken", "wrong_bytes"],
  },
  { name: "Atomic", meaning: "no server mixes two versions", codes: ["mixed_tree", "reader_robbed"] },
  {
    name: "Durable",
    meaning: "a confirmed version survives",
    codes: ["acked_lost", "promise_lost", "false_success"],
  },
  CONVERGENT,
  OTHERS,
];

/**
 * A violation ends the scene, and one that follows the script's last line also counts at the scene's end. An unmet
 * `expect` line is the visitor's own claim, and violates none of these.
 */
export function invariantsAt({ frames, failure, end }: Scene, time: number): readonly InvariantStatus[] {
  const violated =
    failure === null || time < end || failure.code === "expectation_failed"
      ? null
      : (GROUPS.find(({ codes }) => codes.includes(failure.code)) ?? OTHERS);
  const { servers, clients } = frameAt(frames, time);
  const isPending =
    clients.some(({ status }) => status === "uploading") ||
    servers.some(({ version, download }) => download !== null || version !== servers[0]?.version);
  return GROUPS.map((group) => ({
    name: group.name,
    meaning: group.meaning,
    state: group === violated ? "violated" : group === CONVERGENT && isPending ? "pending" : "holds",
  }));
}
