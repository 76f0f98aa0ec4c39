/** Summarises the simulator's invariants at one moment of a scene, under the names of the guarantees. */
import type { ExemptionName } from "../invariants/exemptions.ts";
import type { ViolationCode } from "../invariants/violation.ts";
import { type Excuse, frameAt, type Scene } from "./scene.ts";

export type InvariantStatus = {
  readonly name: string;
  readonly meaning: string;
  /** Only convergence can be `pending`, because it is promised for the time after the faults. */
  readonly state: "holds" | "pending" | "excused" | "violated";
  readonly excuses: readonly Excuse[];
};

type Group = {
  readonly name: string;
  readonly meaning: string;
  readonly codes: readonly (ViolationCode | ExemptionName)[];
};

const CONVERGENT: Group = {
  name: "Convergent",
  meaning: "all servers reach the newest version, and report when they have",
  codes: [
    "not_converged",
    "went_back",
    "older_taken",
    "wrong_probe",
    "no_intact_source",
    "not_admitted",
    "append_only",
    "future_signature",
    "download_blocks_older",
    "lost_files",
  ],
};
const OTHERS: Group = { name: "All others", meaning: "protocol, disk format and limits", codes: [] };
const GROUPS: readonly Group[] = [
  {
    name: "Signed",
    meaning: "only signed content is served",
    codes: ["unauthorised", "future_taken", "wrong_bytes"],
  },
  {
    name: "Atomic",
    meaning: "no server mixes two versions",
    codes: ["mixed_tree", "reader_robbed", "replaced_version_limit", "replaced_version_deleted_early"],
  },
  {
    name: "Durable",
    meaning: "a confirmed version survives",
    codes: [
      "acked_lost",
      "promise_lost",
      "floor_lost",
      "torn_file",
      "false_success",
      "replaced_disk",
      "dns_hides_partition",
    ],
  },
  CONVERGENT,
  OTHERS,
];

function groupOf(code: ViolationCode | ExemptionName): Group {
  return GROUPS.find(({ codes }) => codes.includes(code)) ?? OTHERS;
}

/**
 * A violation ends the scene, and one that follows the script's last line also counts at the scene's end. An unmet
 * `expect` line is the visitor's own claim, and violates none of these.
 */
export function invariantsAt(scene: Scene, time: number): readonly InvariantStatus[] {
  const { frames, failure, end } = scene;
  const violated =
    failure === null || time < end || failure.code === "expectation_failed" ? null : groupOf(failure.code);
  const { servers, clients } = frameAt(frames, time);
  const isPending =
    clients.some(({ status }) => status === "uploading") ||
    servers.some(
      ({ version, download, isDamaged }) => download !== null || isDamaged || version !== servers[0]?.version,
    );
  return GROUPS.map((group) => {
    const excuses = scene.excuses.filter((each) => each.time <= time && groupOf(each.name) === group);
    const unexcused = group === CONVERGENT && isPending ? "pending" : "holds";
    const state = group === violated ? "violated" : excuses.length > 0 ? "excused" : unexcused;
    return { name: group.name, meaning: group.meaning, state, excuses };
  });
}
