/**
 * Ciruela's kernel as the protocol under test: composes servers, uploaders and storage routines in the same way as
 * production does.
 */
import {
  type Config,
  DEFAULT_LIMITS,
  DEFAULT_SETTINGS,
  type DirectoryConfig,
  directoryConfig,
  type KeyRing,
  type Limits,
} from "../../../kernel/boundary/config.ts";
import { HISTORY_ROUTE } from "../../../kernel/boundary/status/status-page-parser.ts";
import { rollbackTimestampOf } from "../../../kernel/reconciliation/version-role.ts";
import { type Json, peerAddressesOf } from "../../../kernel/server/monitoring/status/status.ts";
import { SCAN_CACHE_FILE } from "../clients/cache-faults.ts";
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import { formatFeaturesHeader } from "../../../kernel/core/features/handshake-header.ts";
import type { ImageId, MachineId, Now, VPath } from "../../../kernel/core/model/ids.ts";
import { annotationsOf } from "../../../kernel/core/model/record.ts";
import * as node from "../../../kernel/server/dispatch/step.ts";
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import { routineFor } from "../../../kernel/storage/request-table.ts";
import { createHttpHandler, renderEndpoint } from "../cluster/http-handler.ts";
import { asLegacyStatusPage, asLegacyDiskRequest, isEndpointMissing } from "../cluster/legacy-server.ts";
import { utf8Encode } from "../../../kernel/core/base/text.ts";
import * as uploader from "../../../kernel/client/upload/uploader.ts";
import type { Process, Start } from "../../world/hosts/host-types.ts";
import { keepListEvents } from "../../scenarios/script/keep-lists.ts";
import { readerProcess } from "../clients/reader-process.ts";
import { makeRecordable } from "../replay/recorded-server.ts";
import { UNORDERED_FIELDS } from "../../../kernel/server/state/comparison-fields.ts";
import { versionToSign } from "../clients/signatures.ts";
import { preparedTreeOf } from "../../world/disk/content/partial-upload.ts";
import type {
  ProtocolUnderTest,
  ClientSpec,
  RunLookup,
  NodeSpec,
  MachineOutput,
  UploadObservation,
} from "./protocol-interface.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import { OPEN_SECURITY } from "../../../kernel/boundary/security-mode.ts";
import { VERSIONS_ROOT } from "../../world/network/addresses.ts";
import { LARGE_BLOCK_BYTES } from "../../../kernel/core/index/packed.ts";

/** The kernel with its default limits, as the protocol under test (the "cast"). */
export const kernelCast: ProtocolUnderTest = kernelProtocolWith({});

/** Returns the kernel protocol with server limits that override those in the script. */
export function kernelProtocolWith(limits: Partial<Limits>): ProtocolUnderTest {
  return {
    speaks: true,
    node: (spec, start, annotateHistory) =>
      nodeProcess(spec, start, { ...DEFAULT_LIMITS, ...spec.limits, ...limits }, annotateHistory),
    client: clientProcess,
    reader: readerProcess,
    told: (spec) => [
      {
        kind: "config_changed",
        directories: directoriesOf(spec),
        ...(spec.settings === undefined ? {} : { settings: spec.settings }),
      },
      { kind: "keys_changed", keys: keysOf(spec) },
    ],
    observe,
  };
}

const KEY_GROUP = "team"; // name of the key group that directories list in `upload-keys`
/**
 * The size in bytes at which a server treats a stage as large. It is lower than in production, so that simulated images
 * can exceed it.
 */
const LARGE_BYTES = 40_000;
const VERSION_QUERY_MS = 2_000; // the same as in `ciruela upload`
const INDEX_GC_MS = 20_000; // short enough for the indexes of removed images to be collected within a run

function configOf(spec: NodeSpec, limits: Limits): Config {
  return {
    machine: spec.machine as MachineId,
    hostname: spec.name,
    port: Number(spec.address.slice(spec.address.lastIndexOf(":") + 1)),
    directories: directoriesOf(spec),
    acceptUnlisted: false,
    features: spec.features,
    settings: spec.settings ?? DEFAULT_SETTINGS,
    security: spec.security ?? OPEN_SECURITY,
    limits:
      spec.clean === null
        ? limits
        : { ...limits, indexCollectMs: Math.min(INDEX_GC_MS, limits.indexCollectMs) },
  };
}

const VERSIONS_DIRECTORY = { root: VERSIONS_ROOT, link: "../site-versions" };

function directoriesOf(spec: NodeSpec): readonly DirectoryConfig[] {
  const otherDirectories = spec.beside ?? [];
  return [...otherDirectories, ...(spec.isServing ? spec.directories : [])].map(({ key, root }, at) =>
    directoryConfig({
      key,
      root,
      ...(spec.isLinked === true && at >= otherDirectories.length && { versions: VERSIONS_DIRECTORY }),
      appendOnly: spec.append,
      numLevels: spec.levels,
      uploadKeys: at < otherDirectories.length ? [] : [KEY_GROUP],
      autoClean: spec.clean !== null,
      keepListFile: spec.clean?.list === true ? "keep.txt" : null,
      keepMin: spec.clean?.min ?? 2,
      keepMax: spec.clean?.max ?? 100,
      keepRecentMs: spec.clean === null ? 172_800_000 : spec.clean.recent / MILLISECOND,
    }),
  );
}

/**
 * Builds the key ring: the key `second` may write only where its group is configured, and any other key is a master
 * key.
 */
function keysOf({ keys }: NodeSpec): KeyRing {
  const permanent = keys.filter(({ until }) => until === null);
  const team = permanent.filter(({ key }) => key === "second").map(({ publicKey }) => publicKey);
  return {
    master: permanent.filter(({ key }) => key !== "second").map(({ publicKey }) => publicKey),
    named: new Map(team.length === 0 ? [] : [[KEY_GROUP, team]]),
    ending: keys.flatMap(({ key, publicKey, until, uploads }) =>
      until === null ? [] : [{ key: publicKey, until, uploads, name: key === "second" ? KEY_GROUP : null }],
    ),
  };
}

function nodeProcess(
  spec: NodeSpec,
  { seed, now }: Start,
  limits: Limits,
  annotateHistory = (page: Json): Json => page,
): Process {
  const state = node.createNode(configOf(spec, limits), seed, now);
  const context = { db: spec.db, largeBytes: LARGE_BYTES };
  const unrecorded = {
    step: (event: Event, at: Now) => node.step(state, event, at),
    wakeAt: () => node.wakeAt(state),
  };
  const { machine, record } = makeRecordable(spec.name, unrecorded, state, UNORDERED_FIELDS);
  const servePage: NonNullable<Process["page"]> = (path, proof) => {
    const allowedPath = proof === undefined ? path : node.authorisePageRequest(state, proof, path);
    const page =
      allowedPath === null || isEndpointMissing(spec, path) ? null : renderEndpoint(state, allowedPath);
    if (page === null) return null;
    if (path.startsWith(HISTORY_ROUTE)) return utf8Encode(JSON.stringify(annotateHistory(page)));
    return utf8Encode(
      JSON.stringify(spec.isOld === true && path === "/status/" ? asLegacyStatusPage(page) : page),
    );
  };
  return {
    machine,
    record,
    inspect: () => state,
    programOf: (request) => routineFor(spec.isOld === true ? asLegacyDiskRequest(request) : request, context),
    events: [
      { kind: "keys_changed", keys: keysOf(spec) },
      ...(spec.space.length === 0 ? [] : [{ kind: "space" as const, places: spec.space }]),
      ...keepListEvents(spec),
      ...(spec.applied ? [{ kind: "applied_changed" as const, applied: spec.applied }] : []),
      { kind: "peers_resolved", peers: spec.peers },
    ],
    page: servePage,
    peers: () => peerAddressesOf(state),
    http: createHttpHandler(state, spec.isOld === true, servePage),
    security: spec.security ?? OPEN_SECURITY,
    isReconciling: () => [...state.antiEntropy.inFlight.values()].some(({ undecided }) => undecided === null),
    listens: "when_ready",
    offer: formatFeaturesHeader(spec.features),
    bags: UNORDERED_FIELDS,
  };
}

const DUMMY_PATH = "/nowhere/first" as VPath;

/**
 * Prepends a dummy upload as its own batch. Servers that accept only one path per connection reject the real upload
 * unless batching works.
 */
function withDummyFirstBatch(config: uploader.UploaderConfig): uploader.UploaderConfig {
  const first = config.uploads.map(
    ({ source }) => ({ source, path: DUMMY_PATH, mode: "replace", oldImage: null }) as const,
  );
  return { ...config, uploads: [...first, ...config.uploads], turnUploads: 1 };
}

function clientProcess(spec: ClientSpec, { seed, now, crypto }: Start): Process {
  const { path, mode, to } = spec.upload;
  const config: uploader.UploaderConfig = {
    ...uploader.UPLOADER_DEFAULTS,
    features: spec.features,
    uploads: [
      {
        source: spec.source,
        path: path as VPath,
        mode,
        oldImage: spec.oldImage as ImageId | null,
        mustHaveFiles: mode === "replace", // like `ciruela upload` without --allow-empty
        trusted: { keys: [crypto.publicKeyOf(spec.secret)] },
        ...(spec.known === null ? {} : { known: spec.known as ImageId }),
        ...(spec.takesBack === undefined
          ? {}
          : { role: "cancel" as const, signedAt: rollbackTimestampOf({ timestamp: spec.takesBack }) }),
        record: annotationsOf({ environment: spec.upload.environment }),
        ...(spec.upload.hasLargeBlocks && { blockBytes: LARGE_BLOCK_BYTES }),
        ...spec.job,
        ...(spec.part === null ? {} : { prepared: preparedTreeOf(spec.part, crypto) }),
      },
    ],
    clusters: [{ name: "cluster", entryPoints: to }],
    confirm: spec.upload.confirm ?? null,
    lookMs: spec.upload.looks === true ? VERSION_QUERY_MS : 0,
  };
  const state = uploader.createUploader(
    spec.isSecond === true ? withDummyFirstBatch(config) : config,
    seed,
    now,
  );
  const isOk = (): boolean =>
    spec.isSecond === true
      ? !state.failed && state.transfers.at(-1)?.finished?.ok === true
      : uploader.didUploadsSucceed(state);
  const clock = (at: Now): Now => (spec.upload.frozen ? { mono: at.mono, wall: now.wall } : at);
  /** Adds trace events for the signed version and the exit status, because no effect carries that information. */
  const withTraceEvents = (effect: Effect): readonly Effect[] => {
    if (effect.kind === "report" && "path" in effect.report && effect.report.path === DUMMY_PATH) return [];
    if (effect.kind === "stopped")
      return [{ kind: "trace", mark: "upload_ended", fields: { ok: isOk() } }, effect];
    const version = effect.kind === "sign" ? versionToSign(path, effect) : null;
    return version === null ? [effect] : [effect, { kind: "trace", mark: "signing", fields: version }];
  };
  return {
    machine: {
      step: (event, at) => uploader.step(state, event, clock(at)).flatMap(withTraceEvents),
      wakeAt: () => uploader.wakeAt(state),
    },
    inspect: () => state,
    programOf(request) {
      const usesScanCache = request.kind === "walk" && spec.upload.caches === true;
      const cacheFile = { directory: spec.db, file: SCAN_CACHE_FILE };
      return routineFor(usesScanCache ? { ...request, cacheFile } : request, { db: spec.db });
    },
    events: [],
    listens: "at_once",
    offer: formatFeaturesHeader(config.features),
    user: [crypto.publicKeyOf(spec.secret)],
    sign: (payload) => [crypto.sign(spec.secret, payload)],
  };
}

function observe(
  host: NodeSpec | ClientSpec,
  seen: MachineOutput,
  lookup: RunLookup,
): readonly UploadObservation[] {
  if (seen.kind === "report") return "upload" in host ? observeReport(host, seen.report, lookup) : [];
  const { mark, fields } = seen;
  if ("upload" in host) {
    if (mark !== "signing") return [];
    const [timestamp, image] = [Number(fields["timestamp"]), String(fields["image"])];
    return [{ kind: "signed", upload: host.id, timestamp, image }];
  }
  const kind = OBSERVATION_BY_TRACE_EVENT.get(mark);
  if (kind === undefined) return [];
  const [path, image] = [String(fields["path"]), String(fields["image"])];
  const ids = lookup.uploadsOf(path, image, Number(fields["timestamp"]));
  return ids.map((upload) => ({ kind, upload, host: host.name }));
}

/**
 * Maps trace events to observations. A started download counts as accepted, because it requires a verified
 * signature and a durable upload record, even if a power cut preceded the response to the client. A finished download
 * counts as confirmed, because the server announces it to its peers.
 */
const OBSERVATION_BY_TRACE_EVENT: ReadonlyMap<string, "accepted" | "acknowledged"> = new Map([
  ["upload_accepted", "accepted"],
  ["download_started", "accepted"],
  ["download_done", "acknowledged"],
]);

function observeReport(
  client: ClientSpec,
  report: UploaderReport,
  lookup: RunLookup,
): readonly UploadObservation[] {
  if (report.type !== "received") return [];
  const host = lookup.hostOfMachine(report.machine);
  return host === null ? [] : [{ kind: "acknowledged", upload: client.id, host }];
}
