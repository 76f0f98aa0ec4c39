/** Implements the `upload` verb: creates a client on its own host, with a source tree. */
import type { ReleaseIntent, DeploymentContent } from "../../../kernel/client/deployment/request.ts";
import { runDeployment } from "../../../kernel/client/deployment/run.ts";
import type { UpdateRoutine } from "../../../kernel/client/update/routine.ts";
import type { UploadJob } from "../../../kernel/client/upload/uploader.ts";
import { keyedPrng } from "../../../kernel/core/base/prng.ts";
import { featuresWithout } from "../../../kernel/core/features/feature.ts";
import { historyPagePath, type JsonPage } from "../../../kernel/boundary/status/status-page-parser.ts";
import { parseListedVersions } from "../../../kernel/client/survey/survey.ts";
import type { Address, Now, VPath, ImageId } from "../../../kernel/core/model/ids.ts";
import { annotationsOf } from "../../../kernel/core/model/record.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { DB_ROOT } from "../../world/network/addresses.ts";
import type { Crypto } from "../../world/determinism/cached-crypto.ts";
import { signRecord } from "./record-commands.ts";
import { injectCacheFault } from "./cache-faults.ts";
import { startSwitchingSource } from "./changing-source.ts";
import { installDiskErrorHook } from "../faults/disk-errors.ts";
import {
  updateTreeInPlace,
  type Content,
  contentBytes,
  contentOf,
  writeStaleScanCaches,
  writeGeneratedTree,
} from "../../world/disk/content/generated-trees.ts";
import { type PartialUpload, buildPartialUpload } from "../../world/disk/content/partial-upload.ts";
import type { UploadVerb } from "../../scenarios/script/script.ts";
import type { ClientSpec } from "../protocols/protocol-interface.ts";
import type { Host, Process } from "../../world/hosts/host-types.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import {
  type SimulatedCluster,
  secretOf,
  addClientHost,
  currentAddressOf,
} from "../cluster/cluster-state.ts";
import { readStatusPage } from "../observation/inspect-server.ts";
import {
  createDeploymentHost,
  recordRollbackPlan,
  requestOptionsOf,
  withScriptedSteps,
} from "./deployment-host.ts";
import { plannedUploadProcess } from "./planned-upload.ts";

const SOURCE_ROOT = "/home/source" as RootName;
type RollbackTarget = { readonly upload: UploadVerb; readonly image: string };

const NO_IMAGE = "0".repeat(64); // an ID that matches no image

function contentOfUpload({ content, files, bytes, isEmpty }: UploadVerb): Content {
  return isEmpty === true ? new Map() : contentOf(content, files, bytes);
}

/**
 * Returns a client that uploaded this image from its own files. A client that only rolls back to the image does not
 * know its content.
 */
function originalUploaderOf(
  { clients, signed }: SimulatedCluster,
  image: string | null | undefined,
): ClientSpec | undefined {
  return [...clients.values()].find(
    ({ name, known }) => known === null && signed.get(name)?.image === (image ?? ""),
  );
}

const INTENTS: Readonly<Record<string, ReleaseIntent>> = {
  previous: "rollback",
  stop: "stop",
  retry: "retry",
};

/** Returns the command that an `upload` line stands for. */
function commandOf(
  cluster: SimulatedCluster,
  { name, upload, source, oldImage, secret }: ClientSpec,
  intent: ReleaseIntent | undefined,
  { now, crypto }: { readonly now: Now; readonly crypto: Crypto },
): UpdateRoutine<unknown> {
  const [{ to, mode, expires, canary, environment }, path] = [upload, upload.path as VPath];
  const content: DeploymentContent = intent
    ? { intent, path, to: null }
    : { intent: "deploy", uploads: [{ source, path, mode, oldImage: oldImage as ImageId | null }] };
  const options = {
    canary: canary ? [] : null,
    expiresMs: expires === undefined ? null : Math.ceil(expires / MILLISECOND),
    allowOlderServers: true,
    record: annotationsOf({ environment }),
  };
  const host = createDeploymentHost({
    signRecord: (_, payload) => signRecord(cluster, { crypto, name, secret }, upload.key, payload),
    notify(_, notice) {
      if (notice.kind === "releasing" && intent === "rollback")
        recordRollbackPlan(cluster, name, path, notice.plan);
    },
  });
  cluster.monitor.record({ kind: "upload_started", client: name, at: cluster.model.env.now() });
  return runDeployment({ ...requestOptionsOf(to, now.wall), ...options, ...content }, host);
}

/** Returns null if the job signs an image that no client has uploaded, which a Byzantine server has listed. */
function withPlannedJob(cluster: SimulatedCluster, spec: ClientSpec, planned: UploadJob): ClientSpec | null {
  const job = withScriptedSteps(cluster, planned, spec.upload.canary);
  const { canary, known, oldImage, record } = job;
  if (known === undefined)
    return { ...spec, job, ...(canary && { canary }), ...(record?.expires && { expiresAt: record.expires }) };
  const content = cluster.model.contentOf(job.path, known);
  if (content !== null) expectSignature(cluster, spec, content);
  return content && { ...spec, job, known, oldImage, rollback: job };
}

/**
 * Returns the image and original upload that a rollback restores. Like a user, the client can only name a version that
 * a server lists.
 */
function rollbackTargetOf(cluster: SimulatedCluster, { path, back, to }: UploadVerb): RollbackTarget | null {
  if (back === undefined) return null;
  const image = cluster.signed.get(back)?.image;
  const upload = originalUploaderOf(cluster, image)?.upload;
  if (upload === undefined || image === undefined) return null;
  const isListed = to.some((host) => {
    const page = readStatusPage(cluster.world.host(host), historyPagePath(path as VPath)) as JsonPage | null;
    return parseListedVersions(page ?? {}, path as VPath).some((each) => each.image === image);
  });
  return isListed ? { upload, image } : null;
}

/** Returns the changed blocks for a partial upload, such as a mount makes, or null for a full upload. */
function partOfUpload(
  cluster: SimulatedCluster,
  { old, isPart, caches }: UploadVerb,
  content: Content,
): PartialUpload | null {
  const before = old === null ? undefined : cluster.clients.get(old);
  if (isPart === undefined || caches === true || before === undefined || before.known !== null) return null;
  const blockBytes = cluster.model.blockBytesOf(cluster.signed.get(before.name)?.image ?? "");
  return buildPartialUpload(content, contentOfUpload(before.upload), blockBytes);
}

function changingSourceOf(
  cluster: SimulatedCluster,
  host: Host,
  verb: UploadVerb,
  final: Content,
): ReturnType<typeof startSwitchingSource> | null {
  const { other, files, bytes, switches = 1, every = 10, excludes = false } = verb;
  if (other === undefined) return null;
  const change = (from: Content, to: Content): void => {
    host.disk.setFaultHook(null); // the script's disk faults apply only to the client's own calls
    updateTreeInPlace(host.disk, SOURCE_ROOT, from, to);
    installDiskErrorHook(cluster, host);
  };
  const trees = { final, other: contentOf(other, files, bytes) };
  return startSwitchingSource({ ...trees, client: host.name, switches, every, excludes, change });
}

/** Reads a client's source directory, which need not hold the tree of its `upload` line. */
function sourceOn({ disk }: Host): Content {
  return new Map(
    Array.from(disk.tree(SOURCE_ROOT), ([path, entry]) => [
      path,
      entry.kind === "file"
        ? { kind: "file", bytes: entry.bytes, executable: (entry.mode & 0o100) !== 0 }
        : entry,
    ]),
  );
}

/** Starts an upload. Each upload runs on its own host, so a script may use one client name twice. */
export function startUpload(cluster: SimulatedCluster, verb: UploadVerb, given?: Content): void {
  const { world, clients, protocol } = cluster;
  const rollback = protocol.speaks ? rollbackTargetOf(cluster, verb) : null;
  // Ignore the `isEmpty` option for a custom protocol, because it has no check for empty uploads.
  const content =
    given ??
    (protocol.speaks
      ? contentOfUpload(rollback?.upload ?? verb)
      : contentOf(verb.content, verb.files, verb.bytes));
  const id = clients.size + 1;
  const name = world.host(verb.client) !== undefined ? `${verb.client}x${id}` : verb.client;
  cluster.bytes += contentBytes(content);
  const oldImage = verb.old === null ? null : (cluster.signed.get(verb.old)?.image ?? NO_IMAGE);
  const stopped = verb.stops === undefined ? null : (cluster.signed.get(verb.stops) ?? null);
  const part = protocol.speaks && rollback === null ? partOfUpload(cluster, verb, content) : null;
  const intent = protocol.speaks && verb.canary === undefined ? INTENTS[verb.back ?? ""] : undefined;
  const choosesTarget = intent !== undefined;
  for (const to of verb.to) {
    const target = world.host(to);
    if (target?.station.state === "up" || target?.station.state === "paused")
      cluster.coverage.hit("upload", target);
  }
  const spec: ClientSpec = {
    name,
    address: `10.98.0.${id}:0` as Address,
    db: DB_ROOT,
    source: SOURCE_ROOT,
    id,
    upload: verb,
    servers: verb.to.map((server) => currentAddressOf(cluster, server)),
    secret: secretOf(cluster.script, verb.key),
    oldImage,
    known: rollback?.image ?? null,
    ...(rollback === null || stopped === null ? {} : { takesBack: stopped.timestamp }),
    part,
    isSecond: cluster.script.cluster.limits?.watchesPerConnMax === 1,
    features: featuresWithout(cluster.disabled.get(verb.client) ?? []),
  };
  const previous = [...clients.values()].findLast(({ upload }) => upload.client === verb.client)?.name ?? "";
  clients.set(name, spec);
  if (!choosesTarget) expectSignature(cluster, spec, content);
  const host = addClientHost(world, name, spec.address, (start) => {
    const processOf = (planned: ClientSpec, now: Now): Process => {
      const process = protocol.client(planned, { ...start, now });
      return wrap?.(process, start.crypto) ?? process;
    };
    const process = processOf(spec, start.now);
    const isRelease = verb.canary !== undefined || choosesTarget;
    if (!protocol.speaks || (!isRelease && verb.expires === undefined)) return process;
    const planner = plannedUploadProcess(
      commandOf(cluster, spec, intent, start),
      verb.path as VPath,
      spec.features,
      (job, now) => {
        const planned = withPlannedJob(cluster, spec, job);
        if (planned === null) return null;
        clients.set(name, planned);
        return processOf(planned, verb.frozen ? { ...now, wall: start.now.wall } : now);
      },
    );
    return { ...process, ...planner };
  });
  host.disk.makeRoot(SOURCE_ROOT);
  const before = verb.caches === true ? clients.get(previous) : undefined;
  const disk = world.host(previous)?.disk.snapshot();
  if (before === undefined || disk === undefined) {
    writeGeneratedTree(host.disk, SOURCE_ROOT, part?.files ?? content);
    if (verb.caches === true) writeStaleScanCaches(host.disk, DB_ROOT);
  } else {
    host.disk.continue(disk);
    updateTreeInPlace(host.disk, SOURCE_ROOT, sourceOn(host), content);
  }
  const isScanned = protocol.speaks && part === null && rollback === null && !choosesTarget;
  const wrap = isScanned ? changingSourceOf(cluster, host, verb, content) : null;
  if (verb.stamps !== undefined) host.disk.setStampQuality(verb.stamps);
  const stream = keyedPrng(cluster.script.seed, "cache fault", name);
  const cacheHook = verb.cacheFault && injectCacheFault(host.disk, verb.cacheFault, stream);
  installDiskErrorHook(cluster, host, cacheHook);
  host.clock.stepWall(Math.round(verb.skew / MILLISECOND));
  host.start();
}

/** Registers the content that a client is going to sign. */
function expectSignature(
  { sources, deliveries }: SimulatedCluster,
  { id, name }: ClientSpec,
  content: Content,
): void {
  deliveries.expect(id, contentBytes(content));
  sources.set(name, content);
}
