/** Implements the `change` verb: runs a conditional change on its own host, and records what the client signs and reports. */
import { createServerMemory } from "../../../kernel/client/pool/server-memory.ts";
import { featuresWithout } from "../../../kernel/core/features/feature.ts";
import type { Address, VPath } from "../../../kernel/core/model/ids.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { Violation } from "../../invariants/violation.ts";
import { parseVerbText } from "../../scenarios/generators/generator-context.ts";
import type { ChangeVerb, UploadVerb } from "../../scenarios/script/script.ts";
import { type Content, contentBytes } from "../../world/disk/content/generated-trees.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import { DB_ROOT } from "../../world/network/addresses.ts";
import type { ClientSpec } from "../protocols/protocol-interface.ts";
import { type ChangeObserver, changeProcess } from "./change-process.ts";
import {
  type ChangingClients,
  type SimulatedCluster,
  addClientHost,
  currentAddressOf,
} from "../cluster/cluster-state.ts";
import type { Change } from "../../model/facts.ts";
import type { Model } from "../../model/model.ts";
import type { Process } from "../../world/hosts/host-types.ts";
import type { UpdateClient } from "./update-process.ts";
import { countChangeFiles } from "../../world/disk/content/change-files.ts";

const SOURCE_ROOT = "/home/source" as RootName;

function observerOf(cluster: SimulatedCluster, client: string, verb: ChangeVerb): ChangeObserver {
  const [{ model, monitor, script }, { path }] = [cluster, verb];
  let change: Change = {
    client,
    path,
    number: verb.content,
    to: verb.to,
    startedAt: model.env.now(),
    isExclusive: verb.isExclusive === true,
    isGuarded: true,
    ending: "unknown",
    endedAt: Infinity,
    timestamp: 0,
  };
  function update(fields: Partial<Change>): void {
    change = { ...change, ...fields };
    monitor.record({ kind: "change_updated", change });
  }
  update({});
  let isNewAttempt = false;
  return {
    contentOf: (image) => signedContentOf(model, client, path, image),
    uploading: () => void (isNewAttempt = true),
    signed(version, content, condition) {
      if (isNewAttempt) cluster.bytes += contentBytes(content);
      // A mount that finds its change made, and since replaced, signs the current version without it.
      if (isNewAttempt && countChangeFiles(content, change.number) > 0)
        update({ timestamp: version.timestamp });
      isNewAttempt = false;
      const upload = {
        key: "known",
        mode: "replace",
        steps: [],
        isAutomatic: false,
        hasFiles: false,
      } as const;
      monitor.record({
        kind: "signed",
        signature: { ...version, ...upload, path, client, content, condition, signedAt: model.env.now() },
      });
    },
    reported({ type }) {
      if (type === "unguarded" && script.cluster.isStrict !== true) update({ isGuarded: false });
    },
    ended: (ending) => update({ ending, endedAt: model.env.now() }),
  };
}

export function createChangingClients(): ChangingClients {
  const changes: string[] = [];
  /** The `service` changes stand for the calls of one program, so each knows what the others have written. */
  const { written } = createServerMemory();

  return {
    names: () => changes,
    register(world, client) {
      const number = changes.length + 1;
      const name = world.host(client) === undefined ? client : `${client}y${number}`;
      changes.push(name);
      return { name, address: `10.96.0.${number}:0` as Address };
    },
    start(cluster, verb, secret) {
      startUpdateClient(cluster, verb, secret, (name) => {
        const observer = observerOf(cluster, name, verb);
        return (client) =>
          changeProcess(
            verb.isService === true ? { ...client, memory: { ...client.memory, written } } : client,
            verb,
            observer,
          );
      });
    },
    findPending({ world }) {
      const running = changes.find((name) => world.host(name)?.state() === "running");
      return running === undefined
        ? null
        : ["change_hangs", `${running} is still running long after its deadline`];
    },
  };
}

/** Starts a client that runs an update routine on its own host. `prepare` receives the name of that host. */
export function startUpdateClient(
  cluster: SimulatedCluster,
  verb: Pick<ChangeVerb, "client" | "path" | "content" | "skew" | "deadline" | "to">,
  secret: Uint8Array,
  prepare: (name: string) => (client: UpdateClient) => Process,
): void {
  const { world } = cluster;
  const { name, address } = cluster.changes.register(world, verb.client);
  const { path, content, skew, to } = verb;
  const upload = parseVerbText(`upload ${verb.client} ${path} #${content} to ${to.join(" ")}`) as UploadVerb;
  const client: ClientSpec = {
    name,
    address,
    db: DB_ROOT,
    source: SOURCE_ROOT,
    id: 0,
    upload: { ...upload, skew },
    servers: to.map((server) => currentAddressOf(cluster, server)),
    secret,
    oldImage: null,
    known: null,
    part: null,
    isChange: true,
    features: featuresWithout(cluster.disabled.get(verb.client) ?? []),
  };
  const settings = {
    path: path as VPath,
    entryPoints: to,
    deadlineMs: verb.deadline / MILLISECOND,
    mustConfirm: false,
    hasOtherClusters: false,
  };
  const processOf = prepare(name);
  const host = addClientHost(world, name, client.address, ({ seed, crypto }) =>
    processOf({ client, settings, disk: host.disk, seed, crypto, memory: createServerMemory() }),
  );
  host.clock.stepWall(Math.round(skew / MILLISECOND));
  host.start();
}

export function signedContentOf(model: Model, client: string, path: string, image: string): Content {
  const content = model.contentOf(path, image);
  if (content !== null) return content;
  throw new Violation("wrong_reading", `${client} uses an image that no client has uploaded`);
}
