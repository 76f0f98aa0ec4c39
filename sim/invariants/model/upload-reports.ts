/**
 * The reference model of an uploader's reports. Their figures must match the uploaded tree and the client's traffic,
 * and their lists must match the earlier reports and the servers of the scenario.
 */
import type { ServerName, UploaderReport, WaitCause } from "../../../kernel/boundary/upload-events.ts";
import { UPLOADER_DEFAULTS } from "../../../kernel/client/upload/uploader.ts";
import type { ClientSpec } from "../../runner/protocols/protocol-interface.ts";
import { type Content, contentBytes, hasOnlyUtf8Names } from "../../world/disk/content/generated-trees.ts";
import { MILLISECOND, SECOND } from "../../world/hosts/timeline.ts";
import { cborFieldOf } from "../frame-decoder.ts";
import {
  contentAt,
  FALSE_MESSAGE_CAUSES,
  type HasFault,
  type InspectedCluster,
  type WhiteBoxChecker,
} from "../white-box/checker.ts";
import { between, expectMatch, firstFaultAt, mayDelay } from "./expectations.ts";

type Progress = Extract<UploaderReport, { type: "progress" | "finished" }>;
type ClientRecord = {
  readonly startedAt: number;
  readonly reports: UploaderReport[];
  /** The block data that the client has sent, before compression, and all data as it was sent. */
  blockBytes: number;
  sentBytes: number;
};

export function createUploadReportChecker(cluster: InspectedCluster, has: HasFault): WhiteBoxChecker {
  if (has("*", ...FALSE_MESSAGE_CAUSES, "clone", "names", "speak")) return {};
  const { script, world, nodes, oracle } = cluster;
  const calmUntil = firstFaultAt(script);
  const hasFixedMembers = !has("*", "join", "leave", "peers", "config", "reload");
  const records = new Map<string, ClientRecord>();
  let lastCommitAt = 0;

  function isServer({ machine, address = null, hostname = null }: Partial<ServerName>): boolean {
    return [...nodes.values()].some(
      (each) =>
        (machine ?? each.machine) === each.machine &&
        (address ?? each.address) === each.address &&
        (hostname ?? each.name) === each.name,
    );
  }

  function mayWaitFor({ upload }: ClientSpec, cause: WaitCause | undefined): boolean {
    if (cause === "check" || cause === "after") return script.cluster.hooks?.[cause] != null;
    if (cause === "unconfirmed") return upload.confirm !== undefined;
    return cause !== "unreachable" || world.timeline.now() >= calmUntil;
  }

  /** Without faults or rivals, an upload needs only round trips and disk calls, and never waits for a timer. */
  function durationMsMax({ name, upload }: ClientSpec, content: Content): number {
    const { movedBytesMin, dialsPerSecond } = script.cluster.limits ?? {};
    const since = (records.get(name)?.startedAt ?? 0) - SECOND;
    const isAlone = [...records].every(([other, { startedAt }]) => other === name || startedAt < since);
    const mayPause = mayDelay(script, upload) || (movedBytesMin ?? dialsPerSecond) !== undefined;
    // Servers that already have the image report it only in their next gossip round.
    const isNew = lastCommitAt > since + SECOND;
    const isPlain =
      isAlone && isNew && !mayPause && upload.old === null && upload.skew === 0 && hasOnlyUtf8Names(content);
    return isPlain ? 400 + 4 * content.size + contentBytes(content) / 4_000 : Infinity;
  }

  function progressPattern(client: ClientSpec, record: ClientRecord, report: Progress): object {
    const { startedAt, reports, blockBytes, sentBytes } = record;
    const now = world.timeline.now();
    const content = contentAt(cluster, report.path, client.known === null ? report.image : null);
    const total = contentBytes(content);
    const received = reports.flatMap((each) => (each.type === "received" ? [each] : []));
    const last = reports.findLast((each) => each.type === "progress");
    const isDone = report.type === "finished" && report.ok && now < calmUntil && client.isSecond !== true;
    const elapsedMs = (now - startedAt) / MILLISECOND;
    const isShort = client.upload.confirm === undefined && received.length > 0;
    const rows = [...(report.missing ?? []), ...(report.unconfirmed ?? [])];
    const isBelowQuorum = received.length < UPLOADER_DEFAULTS.earlyHosts && report.waitingFor.length > 0;
    const server = { name: isServer, cause: (cause?: WaitCause) => mayWaitFor(client, cause) };
    for (const row of [...rows, ...(report.holders ?? [])])
      expectMatch("wrong_status", `${client.name} lists a server`, { ...row, name: row }, server);
    return {
      bytesTotal: total,
      bytes: between(
        isDone ? blockBytes : (last?.bytes ?? 0),
        isDone && report.waitingFor.length === 0 ? blockBytes : Infinity,
      ),
      sentBytes: between(isDone ? sentBytes : (last?.sentBytes ?? 0), Infinity),
      changedBytes: between(Math.max(last?.changedBytes ?? 0, isDone ? Math.sign(blockBytes) : 0), total),
      bytesPerSecond: (rate: number) =>
        rate >= 0 &&
        (rate > 0 || !(report.type === "progress" && report.bytes > (last?.bytes ?? Infinity) + 100)),
      held: (held: number | null) =>
        (held ?? 0) >= (last?.held ?? 0) &&
        (held ?? 0) <= 100 &&
        (held === 100 || rows.length > 0 || received.length === 0),
      received: received.map(({ host }) => host),
      // The senders of the receipts come first, and each further server must have confirmed the image.
      holders: (holders: readonly ServerName[]) =>
        received.every(({ machine }, at) => holders[at]?.machine === machine) &&
        new Set(holders.map(({ machine }) => machine)).size === holders.length &&
        holders.length - received.length <= reports.filter(({ type }) => type === "confirmed").length,
      accepted: hasFixedMembers
        ? [...new Set(reports.flatMap((each) => (each.type === "accepted" ? each.host : [])))]
        : undefined,
      waitingFor: (names: readonly string[]) => names.every((name) => !report.received.includes(name)),
      missing: report.missing?.map(
        () => (row: ServerName) => !received.some(({ machine }) => machine === row.machine),
      ),
      unmet: isShort ? (unmet: readonly string[]) => !isBelowQuorum || unmet.includes("hosts") : [],
      elapsedMs:
        isDone && client.upload.other === undefined
          ? between(elapsedMs - 2_500, Math.min(elapsedMs + 1, durationMsMax(client, content)))
          : undefined,
    };
  }

  function patternOf(client: ClientSpec, record: ClientRecord, report: UploaderReport): unknown {
    const countOf = (type: string): number => record.reports.filter((each) => each.type === type).length;
    if (report.type === "progress" || report.type === "finished")
      return progressPattern(client, record, report);
    if (report.type === "received" || report.type === "aborted") return isServer;
    if (report.type === "safe") return { servers: countOf("received") };
    // The nth report of a wait comes at least n seconds after the previous one, up to 30 seconds.
    if (report.type === "waiting")
      return () =>
        (Math.min(countOf("waiting"), 30) * countOf("waiting")) / 2 <=
        (world.timeline.now() - record.startedAt) / 900_000;
    if (report.type !== "scanned" || client.known !== null) return undefined;
    const content = oracle.ledger.uploads.get(client.id)?.content ?? new Map<string, never>();
    const count = (kind: string): number =>
      [...content.values()].filter((entry) => entry.kind === kind).length;
    const counts = { files: count("file"), links: count("link"), directories: count("directory") + 1 };
    return client.upload.other === undefined
      ? { ...counts, bytes: contentBytes(content), skipped: [] }
      : undefined;
  }

  return {
    onStart: ({ name }) =>
      void records.set(name, { startedAt: world.timeline.now(), reports: [], blockBytes: 0, sentBytes: 0 }),
    onTraceEvent(_, { mark }) {
      if (mark === "download_done") lastCommitAt = world.timeline.now();
    },
    onClientStep({ name }, { sent }) {
      const record = records.get(name);
      if (record === undefined || world.timeline.now() >= calmUntil) return;
      for (const frame of sent) {
        const data = cborFieldOf(frame.body, "data");
        if (frame.type === "GetSums" || !(data instanceof Uint8Array)) continue;
        record.sentBytes += data.length;
        if (/^Get(Blocks?|Anchors|PieceSums|Pieces)$/.test(frame.type))
          record.blockBytes += Number(cborFieldOf(frame.body, "length") ?? data.length);
      }
    },
    onClientReport(client, report) {
      const record = records.get(client.name);
      if (record === undefined) return;
      const pattern = patternOf(client, record, report);
      expectMatch("wrong_status", `${client.name} reports ${report.type}`, report, pattern);
      if (report.type === "progress" && record.reports.at(-1)?.type === "progress") record.reports.pop();
      record.reports.push(report);
    },
  };
}
