/**
 * Implements the `change` verb: runs a conditional change on its own host, records what the client signs and reports,
 * and passes that history to the checks of `conditional-changes.ts`.
 */
import { assert } from "../../../kernel/core/base/assert.ts";
import { featuresWithout } from "../../../kernel/core/features/feature.ts";
import type { Address } from "../../../kernel/core/model/ids.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import {
  type AcceptedSignature,
  type ChangeEnding,
  checkConditionalChanges,
} from "../../invariants/black-box/clients/conditional-changes.ts";
import { Violation } from "../../invariants/violation.ts";
import { parseVerbText } from "../../scenarios/generators/generator-context.ts";
import type { ChangeVerb, UploadVerb } from "../../scenarios/script/script.ts";
import { contentBytes } from "../../world/disk/content/generated-trees.ts";
import { MILLISECOND, SECOND } from "../../world/hosts/timeline.ts";
import { addressOf, DB_ROOT } from "../../world/network/addresses.ts";
import type { ClientSpec } from "../protocols/protocol-interface.ts";
import { type ChangeObserver, changeProcess } from "./change-process.ts";
import { addSignatureEntry } from "./signatures.ts";
import { type ChangingClients, type SimulatedCluster, addClientHost } from "../cluster/cluster-state.ts";
import { committedImageAt } from "../../invariants/white-box/checker.ts";

/** One run of the uploader. It may sign several times. */
type ChangeUpload = {
  readonly signatures: { readonly id: number; readonly timestamp: number; readonly signedAt: number }[];
  isGuarded: boolean;
};

type RunningChange = {
  readonly name: string;
  readonly verb: ChangeVerb;
  readonly uploads: ChangeUpload[];
  /** Null while the client runs, and if it was killed. */
  end: { readonly ending: ChangeEnding; readonly at: number } | null;
};

const SOURCE_ROOT = "/home/source" as RootName;
/** Allows for a request that timed out on a half-open connection, and for a download whose client was killed. */
const PROGRESS_LIMIT_MICROS = 45 * SECOND;
const POLL_MICROS = 50 * MILLISECOND;

export function createChangingClients(): ChangingClients {
  const changes: RunningChange[] = [];
  /** True once the voters have changed without a majority of their databases, which ends the guarantee. */
  let isForced = false;
  const seated = new Set<string>();

  function observerOf(cluster: SimulatedCluster, change: RunningChange, client: ClientSpec): ChangeObserver {
    const { oracle, world } = cluster;
    const currentUpload = (): ChangeUpload => {
      const upload = change.uploads.at(-1);
      assert(upload !== undefined, "only an uploader signs and reports");
      return upload;
    };
    return {
      contentOf(image) {
        const content = oracle.ledger.contentOf(change.verb.path, image);
        if (content !== null) return content;
        throw new Violation("wrong_reading", `${change.name} uses an image that nobody has uploaded`);
      },
      uploading: () => void change.uploads.push({ signatures: [], isGuarded: true }),
      signed(version, content, oldImage) {
        const { signatures } = currentUpload();
        if (signatures.length === 0) cluster.bytes += contentBytes(content);
        const spec = addSignatureEntry(cluster, { ...client, oldImage }, content);
        signatures.push({ id: spec.id, timestamp: version.timestamp, signedAt: world.timeline.now() });
        cluster.recordSignature(spec, version);
      },
      reported(report) {
        if (report.type === "unguarded") currentUpload().isGuarded = false;
      },
      ended: (ending) => void (change.end = { ending, at: world.timeline.now() }),
    };
  }

  function acceptedSignaturesAt(
    { clients, oracle, signedBy, script }: SimulatedCluster,
    path: string,
  ): AcceptedSignature[] {
    const uploads = changes.flatMap((change) => change.uploads);
    return [...clients.values()].flatMap(({ id, name, signer, upload }) => {
      const version = signedBy(name);
      const content = version === null ? null : oracle.ledger.contentOf(path, version.image);
      if (upload.path !== path || version === null || content === null || !oracle.ledger.accepted.has(id))
        return [];
      const own = uploads.find(({ signatures }) => signatures.some((each) => each.id === id));
      const signedAt = own?.signatures.find((each) => each.id === id)?.signedAt ?? 0;
      const isGuarded = own !== undefined && (own.isGuarded || script.cluster.isStrict === true);
      return [{ client: signer ?? name, content, timestamp: version.timestamp, signedAt, isGuarded }];
    });
  }

  return {
    names: () => changes.map(({ name }) => name),
    start(cluster, verb, secret) {
      const { world } = cluster;
      const number = changes.length + 1;
      const name = world.host(verb.client) === undefined ? verb.client : `${verb.client}y${number}`;
      const change: RunningChange = { name, verb, uploads: [], end: null };
      changes.push(change);
      const { path, content, skew, to } = verb;
      const upload = parseVerbText(
        `upload ${verb.client} ${path} #${content} to ${to.join(" ")}`,
      ) as UploadVerb;
      const client: ClientSpec = {
        name,
        address: `10.96.0.${number}:0` as Address,
        db: DB_ROOT,
        source: SOURCE_ROOT,
        id: 0,
        upload: { ...upload, skew },
        servers: to.map(addressOf),
        secret,
        oldImage: null,
        known: null,
        part: null,
        isChange: true,
        features: featuresWithout(cluster.disabled.get(verb.client) ?? []),
      };
      const observer = observerOf(cluster, change, client);
      const host = addClientHost(world, name, client.address, (start) =>
        changeProcess(verb, client, host.disk, observer, start),
      );
      host.clock.stepWall(Math.round(skew / MILLISECOND));
      host.start();
    },
    onTraceEvent(host, mark) {
      if (mark === "voter_active") seated.add(host);
      if (mark === "voters_forced") isForced = true;
    },
    awaitEnd(cluster, servers) {
      const { world } = cluster;
      const running = (): readonly RunningChange[] =>
        changes.filter(({ name }) => world.host(name)?.state() === "running");
      const healedAt = world.timeline.now();
      let progress = { at: healedAt, count: Infinity };
      for (let pending = running(); pending.length > 0; pending = running()) {
        const now = world.timeline.now();
        if (pending.length < progress.count) progress = { at: now, count: pending.length };
        const isEntitled = ({ verb, uploads }: RunningChange): boolean =>
          uploads.every(({ isGuarded }) => isGuarded) &&
          verb.to.some((name) => servers.includes(name)) &&
          now - progress.at > verb.think + PROGRESS_LIMIT_MICROS;
        const stuck = isProgressRequired(cluster, servers, seated) ? pending.find(isEntitled) : undefined;
        if (stuck !== undefined)
          throw new Violation(
            "change_hangs",
            `no change has ended for ${PROGRESS_LIMIT_MICROS / SECOND} s, although ${stuck.name} can reach a majority`,
          );
        const overdue = pending.find(({ verb }) => now - healedAt > durationMaxOf(verb));
        if (overdue !== undefined)
          throw new Violation("change_hangs", `${overdue.name} is still running long after its deadline`);
        world.runUntil(now + POLL_MICROS);
      }
    },
    check(cluster, servers) {
      if (isForced) return;
      const isStrict = cluster.script.cluster.isStrict === true;
      for (const path of new Set(changes.map(({ verb }) => verb.path)))
        checkConditionalChanges({
          path,
          changes: changes
            .filter(({ verb }) => verb.path === path)
            .map(({ name, verb, uploads, end }) => ({
              client: name,
              number: verb.content,
              isExclusive: verb.isExclusive === true,
              isGuarded: isStrict || uploads.every(({ isGuarded }) => isGuarded),
              ending: end?.ending ?? "unknown",
              endedAt: end?.at ?? Infinity,
              timestamp: uploads.at(-1)?.signatures[0]?.timestamp ?? 0,
            })),
          signatures: acceptedSignaturesAt(cluster, path),
          results: servers.flatMap((host) => {
            const image = committedImageAt(cluster, host, path);
            const content = image === null ? null : cluster.oracle.ledger.contentOf(path, image);
            return content === null ? [] : [{ host, content }];
          }),
        });
    },
  };
}

/** Returns a generous limit for a change: each attempt may use its deadline to read, upload and await convergence. */
function durationMaxOf({ deadline, redo, think }: ChangeVerb): number {
  return think + (redo + 2) * (4 * deadline + 10 * SECOND);
}

/**
 * Returns true if all servers are healthy, or if one of three or more is missing and the others have a majority of the
 * seats. A server that missed the first election gets its seat only from a majority of the seated ones.
 */
function isProgressRequired(
  { nodes, hostile }: SimulatedCluster,
  healthy: readonly string[],
  seated: ReadonlySet<string>,
): boolean {
  const missing = nodes.size - healthy.length;
  const voters = seated.size === 0 ? healthy : healthy.filter((name) => seated.has(name));
  return hostile.size === 0 && (missing === 0 || (missing === 1 && 2 * voters.length > nodes.size));
}
