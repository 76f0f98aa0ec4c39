/** What the reports of a run have told so far, for each upload to each cluster; and the words of the last line. */
import type { HookReport } from "../../../kernel/hook-report.ts";
import type { Address, ImageId, VPath } from "../../../kernel/ids.ts";
import type { EarlyRule, Missing, Report, ServerName, Why } from "../../../kernel/report.ts";

export type UploadFacts = {
  readonly cluster: string;
  readonly path: VPath;
  readonly image: ImageId;
  bytes: number;
  bytesTotal: number;
  /** Percent of what is new that the servers have together. */
  held: number | null;
  bytesPerSecond: number;
  remainingMs: number | null;
  /** Addresses, in the order of their answers. */
  readonly accepted: Address[];
  /** Address to reason. */
  readonly rejected: Map<string, string>;
  /** Name of a server to the reason of its giving up. */
  readonly aborted: Map<string, string>;
  /** By machine ID, the report with which a server aborted the download. */
  readonly abortReports: Map<string, Extract<Report, { type: "aborted" }>>;
  /** Names of servers that hold all blocks. */
  received: readonly string[];
  waitingFor: readonly string[];
  /** The same servers by address and host name, also those that lack the image and that the upload does not wait for. */
  holders: readonly ServerName[];
  missing: readonly Missing[];
  /** The holders that `--confirm` is still waiting for. */
  unconfirmed: readonly Missing[];
  unmet: readonly EarlyRule[];
  /** Addresses of servers that say themselves that they hold it; how many servers these are. */
  readonly confirmed: string[];
  /** By address in `confirmed`, the server that relayed the confirmation. */
  readonly relayed: Map<string, string>;
  /** Addresses of servers that have all blocks, whether or not they show them. */
  readonly whole: Set<Address>;
  servers: number;
  safe: boolean;
  /** By machine, what the hooks of servers have said. */
  readonly hooks: Map<string, HookReport>;
  finished: {
    readonly ok: boolean;
    readonly why: Why;
    readonly known: number;
    readonly elapsedMs: number;
  } | null;
};

export type Facts = {
  readonly uploads: Map<string, UploadFacts>;
  /** Sources whose scan was reported, and entry points that could not be reached: told once. */
  readonly told: Set<string>;
  /** Bytes of each image that was scanned: an upload begins before its first progress is told. */
  readonly sizes: Map<ImageId, number>;
};

export function createFacts(): Facts {
  return { uploads: new Map(), told: new Set(), sizes: new Map() };
}

/** True the first time. */
export function tellOnce(facts: Facts, what: string): boolean {
  if (facts.told.has(what)) return false;
  facts.told.add(what);
  return true;
}

/** The facts of the upload that a report is about, with the report counted; null for what is about no upload. */
export function learn(facts: Facts, report: Report): UploadFacts | null {
  if (report.type === "scanned") facts.sizes.set(report.image, report.bytes);
  if (!("cluster" in report && "image" in report)) return null;
  const upload = factsOf(facts, report);
  if ("hooks" in report && report.hooks) upload.hooks.set(report.machine, report.hooks);
  switch (report.type) {
    case "accepted":
      if (!upload.accepted.includes(report.host)) upload.accepted.push(report.host);
      upload.rejected.delete(report.host);
      break;
    case "rejected":
      upload.rejected.set(report.host, report.reason);
      break;
    case "received":
      upload.received = [...upload.received, report.host];
      upload.waitingFor = report.waitingFor;
      if (report.address !== undefined) {
        const { machine, address, hostname = null } = report;
        upload.holders = [...upload.holders, { machine, address, hostname }];
        upload.missing = upload.missing.filter((each) => each.machine !== machine);
      }
      upload.aborted.delete(report.host);
      break;
    case "aborted":
      upload.aborted.set(report.host, report.reason);
      upload.abortReports.set(report.machine, report);
      break;
    case "confirmed":
      upload.confirmed.push(report.host);
      if (report.relayedBy !== undefined) upload.relayed.set(report.host, report.relayedBy);
      upload.servers = report.servers;
      upload.unconfirmed = upload.unconfirmed.filter(({ address }) => address !== report.host);
      break;
    case "whole":
      upload.whole.add(report.address);
      break;
    case "safe":
      upload.safe = true;
      break;
    case "progress":
    case "finished":
      upload.bytes = report.bytes;
      upload.bytesTotal = report.bytesTotal;
      upload.held = report.held ?? null;
      upload.bytesPerSecond = report.bytesPerSecond;
      upload.remainingMs = report.remainingMs;
      upload.received = report.received;
      upload.waitingFor = report.waitingFor;
      upload.holders = report.holders ?? [];
      upload.missing = report.missing ?? [];
      upload.unconfirmed = report.unconfirmed ?? [];
      upload.unmet = report.unmet ?? [];
      if (report.type === "finished") upload.finished = report;
      break;
  }
  return upload;
}

/** The servers that a result names as missing. Once an upload has succeeded, a receipt without a confirmation is not a finding. */
export function outstandingOf({ missing, unconfirmed, finished }: UploadFacts): readonly Missing[] {
  return finished === null || finished.why === "deadline" ? [...missing, ...unconfirmed] : missing;
}

function factsOf(
  facts: Facts,
  { cluster, path, image }: { readonly cluster: string; readonly path: VPath; readonly image: ImageId },
): UploadFacts {
  const name = `${cluster}\n${path}`;
  const known = facts.uploads.get(name);
  if (known?.image === image) return known; // another one is made when a change is redone
  const upload: UploadFacts = {
    cluster,
    path,
    image,
    bytes: 0,
    bytesTotal: facts.sizes.get(image) ?? 0,
    held: null,
    bytesPerSecond: 0,
    remainingMs: null,
    accepted: [],
    rejected: new Map(),
    aborted: new Map(),
    abortReports: new Map(),
    received: [],
    waitingFor: [],
    holders: [],
    missing: [],
    unconfirmed: [],
    unmet: [],
    confirmed: [],
    relayed: new Map(),
    whole: new Set(),
    servers: 0,
    safe: false,
    hooks: new Map(),
    finished: null,
  };
  facts.uploads.set(name, upload);
  return upload;
}
