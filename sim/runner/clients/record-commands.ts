/** Implements the `delete` and `approve` verbs: runs the kernel's routines, and records what the client signs and reports. */
import { approveImages, deletePath, type RecordSettings } from "../../../kernel/client/records/commands.ts";
import type { UpdateRoutine } from "../../../kernel/client/update/routine.ts";
import type { ImageId } from "../../../kernel/core/model/ids.ts";
import { annotationsOf } from "../../../kernel/core/model/record.ts";
import type { Change } from "../../model/facts.ts";
import { serversWithId } from "../../model/rollouts.ts";
import { DEFAULT_DEADLINE_MICROS } from "../../scenarios/script/client-verbs.ts";
import type { SigningKey } from "../../scenarios/script/operator-verbs.ts";
import type { RecordVerb } from "../../scenarios/script/script.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import { secretOf, type SimulatedCluster } from "../cluster/cluster-state.ts";
import { startUpdateClient } from "./changing-clients.ts";
import { immediately } from "./routine-machine.ts";
import { statementsIn } from "./signatures.ts";
import { type UpdateClient, updateProcess } from "./update-process.ts";

/** Returns false if the image to approve has not been signed. */
export function startRecordCommand(cluster: SimulatedCluster, verb: RecordVerb): boolean {
  const of = verb.kind === "approve" ? verb.of : undefined;
  const image = cluster.signed.get(of ?? "")?.image as ImageId | undefined;
  if (of !== undefined && image === undefined) return false;
  const line = { content: 0, deadline: DEFAULT_DEADLINE_MICROS, ...verb };
  startUpdateClient(
    cluster,
    line,
    secretOf(cluster.script, verb.key),
    () => (run) => updateProcess(run, routineOf(cluster, verb, image, run)),
  );
  return true;
}

export function recordSettingsOf(
  cluster: SimulatedCluster,
  { client, crypto, settings: { path, entryPoints } }: UpdateClient,
  key: SigningKey,
  environment?: string,
): RecordSettings {
  return {
    path,
    entryPoints,
    annotations: annotationsOf({ environment }),
    startedAt: cluster.model.env.wall(client.name),
    sign: (payload) =>
      signRecord(cluster, { crypto, name: client.name, secret: client.secret }, key, payload),
  };
}

export function* signRecord(
  { model, monitor, publicKeyOf }: SimulatedCluster,
  { crypto, name, secret }: Pick<UpdateClient, "crypto"> & Pick<UpdateClient["client"], "name" | "secret">,
  key: SigningKey,
  payload: Uint8Array,
): ReturnType<RecordSettings["sign"]> {
  for (const statement of statementsIn(payload))
    monitor.record({
      kind: "record_signed",
      record: { ...statement, client: name, key, signedAt: model.env.now() },
    });
  return yield* immediately([{ payload, key: publicKeyOf(key), signature: crypto.sign(secret, payload) }]);
}

function* routineOf(
  cluster: SimulatedCluster,
  verb: RecordVerb,
  image: ImageId | undefined,
  client: UpdateClient,
): UpdateRoutine<Change["ending"]> {
  const [{ model, monitor, world }, { path, deadlineMs }] = [cluster, client.settings];
  const settings = recordSettingsOf(cluster, client, verb.key, verb.environment);
  if (verb.kind === "approve") {
    const { kind } = yield* approveImages(settings, [image], Math.ceil(verb.valid / MILLISECOND));
    return kind === "stored" ? "made" : "unknown";
  }
  const result = yield* deletePath({
    ...settings,
    deadlineMs,
    allowsOlderServers: true,
    confirm: () => immediately(true),
  });
  if (result.kind !== "stored") return "unknown";
  for (const { machine } of result.confirmed) {
    const [host, clone] = serversWithId(model, machine ?? "");
    // The invariants must not throw from inside the client's step.
    if (host !== undefined && clone === undefined)
      world.timeline.after(0, () =>
        monitor.record({
          kind: "deletion_confirmed",
          host,
          path,
          client: client.client.name,
          time: result.time,
        }),
      );
  }
  return "made";
}
