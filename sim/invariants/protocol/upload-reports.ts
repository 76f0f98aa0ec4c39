/** An uploader's reports agree with its tree, its traffic and each other, and it fails only after a reported cause. */
import { all, sum } from "../../../kernel/core/base/iterables.ts";
import type { ServerName, UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import {
  SOURCE_EMPTY,
  UPLOADER_DEFAULTS,
  type UploaderState,
} from "../../../kernel/client/upload/uploader.ts";
import type { Signature } from "../../model/facts.ts";
import type { Model } from "../../model/model.ts";
import { FUTURE_SIGNATURE_MAX_MS } from "../../model/configuration.ts";
import { CLUSTER_NAME } from "../../world/network/addresses.ts";
import type { ClientSpec } from "../../runner/protocols/protocol-interface.ts";
import { hasHook } from "../../scenarios/script/hook-rules.ts";
import { contentBytes } from "../../world/disk/content/generated-trees.ts";
import { cborFieldOf } from "../frame-decoder.ts";
import { type InvariantFactory, perProcess } from "../invariant.ts";
import { findBrokenLaw, type Laws } from "../tables.ts";
import { Violation } from "../violation.ts";
import { hasFullMesh, hasIntactDisk, hasTrueMessages } from "./preconditions.ts";
import { serversWithId } from "../../model/rollouts.ts";
import { mayRefuseLargeBlocks } from "./large-blocks.ts";

type Reports = { [Type in UploaderReport["type"]]?: Extract<UploaderReport, { type: Type }>[] };
/** A client's earlier reports, and the data that it has sent: all of it as sent, and its blocks before compression. */
type Past = Reports & { sentBytes: number; blockBytes: number; readonly startedAt: number };
type Context = {
  readonly past: Past;
  readonly client: ClientSpec;
  readonly model: Model;
  readonly ageMs: number;
};
type ReportLaws<Type> = Laws<Extract<UploaderReport, { type: Type }> & Context>;

/** A client whose clock is behind the current version signs after its rollback and final signature, at an even time. */
const SUPERSEDE_GAP_MS = 5;
/** A client explains its wait long before this many progress reports have listed an unreachable server. */
const UNEXPLAINED_REPORTS_MAX = 20;
const { earlyHosts, earlyMs, deadlineMs } = UPLOADER_DEFAULTS;
const isSorted = (...values: readonly number[]): boolean =>
  values.every((each, at) => each >= (values[at - 1] ?? 0));
const isServer = (model: Model, { machine, hostname }: Partial<ServerName>): boolean =>
  !machine ||
  !hostname ||
  hostname === CLUSTER_NAME ||
  model.host(hostname).configs.some(({ config }) => config.machine === machine);

const PROGRESS_LAWS: ReportLaws<"progress" | "finished"> = {
  "total size": ({ bytesTotal, model, path, image, client }) =>
    client.known !== null || bytesTotal === contentBytes(model.contentOf(path, image) ?? new Map()),
  "byte counts"({ bytes, sentBytes = 0, changedBytes = 0, bytesTotal, held, past }) {
    const last = past.progress?.at(-1);
    return (
      isSorted(last?.bytes ?? 0, bytes) &&
      isSorted(last?.sentBytes ?? 0, sentBytes, past.sentBytes) &&
      isSorted(last?.changedBytes ?? 0, changedBytes, bytesTotal) &&
      isSorted(last?.held ?? 0, held ?? 0, 100)
    );
  },
  // A client that only signs an image has no changes of its own, but may forward blocks to an isolated server.
  traffic: ({ bytes, changedBytes, sentBytes = 0, past, client }) =>
    past.blockBytes === 0 ||
    (bytes >= past.blockBytes && sentBytes > 0 && (changedBytes === 0) === (client.known !== null)),
  rate: ({ type, bytes, bytesPerSecond, remainingMs, past }) =>
    isSorted(remainingMs ?? 0) &&
    isSorted(bytesPerSecond) &&
    (type === "finished" || bytesPerSecond > 0 || bytes < (past.progress?.at(-1)?.bytes ?? bytes) + 10_000),
  receipts: ({ received, past }) => received.join() === (past.received ?? []).map(({ host }) => host).join(),
  acceptances: ({ accepted, past }) =>
    all(accepted, (host) => past.accepted?.some((each) => each.host === host) === true),
  holders: ({ holders = [], past: { received = [], confirmed = [] } }) =>
    isSorted(received.length, holders.length, received.length + confirmed.length),
  "missing servers": ({ missing = [], holders = [], model }) =>
    all([...missing, ...holders], (each) => isServer(model, each)) &&
    all(
      missing,
      ({ machine, share }) => isSorted(share ?? 0, 1) && !holders.some((each) => each.machine === machine),
    ),
  "causes of its wait": ({ missing = [], unconfirmed = [], model, client }) =>
    (client.upload.confirm !== undefined || unconfirmed.length === 0) &&
    all(
      missing,
      ({ cause, hostname }) =>
        (cause !== "check" && cause !== "after") ||
        !hostname ||
        hostname === CLUSTER_NAME ||
        model.configsSince(hostname, 0).some(({ hooks }) => hasHook(hooks, cause)),
    ),
  "unmet rules": ({ unmet = [], received, waitingFor, client, model }) => {
    if (client.upload.confirm !== undefined || received.length === 0) return unmet.length === 0;
    if (received.length >= earlyHosts || waitingFor.length === 0 || unmet.includes("hosts")) return true;
    // Only the receipts of servers that their peers list count.
    return model.excuse("unseen_peers_uncounted", !hasFullMesh(model));
  },
};

const LAWS: { readonly [Type in UploaderReport["type"]]?: ReportLaws<Type> } = {
  progress: PROGRESS_LAWS,
  finished: {
    ...PROGRESS_LAWS,
    result: ({ ok, why, past, elapsedMs, ageMs }) =>
      ok === (why === "received") && !past.finished && isSorted(elapsedMs, ageMs),
    "cause of its failure"({ why, past, elapsedMs, outcome }) {
      if (why === "rejected") return (past.rejected ?? past.aborted ?? outcome) !== undefined;
      if (why === "hook")
        return [...(past.received ?? []), ...(past.hooks ?? [])].some(({ hooks }) => hooks?.after != null);
      if (why === "source") return past.error !== undefined;
      return (why !== "deadline" && why !== "no_majority") || elapsedMs >= deadlineMs;
    },
    "explanation of its wait": ({ past: { progress = [], waiting } }) =>
      waiting !== undefined ||
      sum(progress, ({ missing = [] }) => missing.some(({ cause }) => cause === "unreachable")) <
        UNEXPLAINED_REPORTS_MAX,
    "early success": ({ ok, waitingFor, elapsedMs, outcome, past, client }) =>
      !ok ||
      waitingFor.length === 0 ||
      elapsedMs >= earlyMs ||
      (client.upload.confirm ?? outcome ?? past.unguarded) !== undefined,
    "scan results"({ model, path, image, past: { scanned = [] }, client }) {
      const count = (kind: string): number =>
        sum(model.contentOf(path, image)?.values() ?? [], (each) => each.kind === kind);
      const expected = [count("file"), count("link"), count("directory") + 1, 0].join();
      return (
        client.known !== null ||
        scanned.map((each) => [each.files, each.links, each.directories, each.skipped.length]).join() ===
          expected
      );
    },
  },
  received: { server: (report) => isServer(report.model, report) },
  hooks: {
    "hook result": ({ hooks, machine, path, image, model }) =>
      hooks.after == null ||
      serversWithId(model, machine).some((host) => model.replica(host, path).results.after.has(image)) ||
      model.excuse(
        "replaced_disk",
        serversWithId(model, machine).some((host) => model.isImpaired(host, "disk_replaced")),
      ),
  },
  clocks: {
    cause: ({ past }) => past.rejected?.some(({ reason }) => reason === "timestamp_in_future") === true,
  },
  confirmed: { count: ({ servers, model }) => isSorted(1, servers, model.servers.size) },
  scan: { size: ({ bytes, bytesTotal }) => isSorted(bytes, bytesTotal) },
  safe: { count: ({ servers, past }) => servers === past.received?.length },
  // The nth report of a wait comes at least n seconds after the previous one, up to 30 seconds.
  waiting: {
    servers: ({ servers, changed, model }) =>
      changed.length <= servers.length && all(servers, (each) => isServer(model, each)),
    frequency: ({ past: { waiting = [] }, ageMs }) =>
      Math.min(waiting.length, 30) * waiting.length * 450 <= ageMs,
  },
};

export const consistentReports: InvariantFactory = ({ model, clients }) => {
  const pastOf = perProcess(
    (host): Past => ({ sentBytes: 0, blockBytes: 0, startedAt: host.clock.now().mono }),
  );
  /** Reports name servers by machine ID. */
  function hasUniqueIds(): boolean {
    const ids = [...model.servers.keys()].map((host) =>
      model.configsSince(host, 0).map(({ machine }) => machine),
    );
    return all(ids, (own) => new Set(own).size === 1) && new Set(ids.flat()).size === ids.length;
  }

  function checkSignature({ client, path, key, timestamp, isAutomatic }: Signature): void {
    const [spec, aheadMs] = [clients.get(client), timestamp - model.wallRangeSince(client, 0)[1]];
    if (spec?.upload.isEmpty === true && spec.upload.mode === "replace")
      throw new Violation("empty_signed", `${client} signed an image without files`);
    const supersedes = (each: Signature): boolean =>
      each.key === key && isSorted(timestamp - each.timestamp, SUPERSEDE_GAP_MS);
    if (
      !isAutomatic &&
      aheadMs > FUTURE_SIGNATURE_MAX_MS + SUPERSEDE_GAP_MS &&
      !model.signatures.get(path)?.some(supersedes)
    )
      throw new Violation("signed_ahead", `${client} signed ${aheadMs} ms ahead of its clock`);
  }

  return {
    onFact: (fact) => {
      if (fact.kind === "signed") checkSignature(fact.signature);
    },
    onStep(host, { sent, effects }) {
      const client = clients.get(host.name);
      if (client === undefined) return;
      const past = pastOf(host);
      const state: Partial<UploaderState> | null = sent.length > 0 ? host.inspect() : null;
      for (const { type, body, conn } of sent) {
        const data = cborFieldOf(body, "data");
        if (!(data instanceof Uint8Array)) continue;
        past.sentBytes += data.length;
        // The data for a server that has dropped the upload is not counted.
        if (!/Index|GetSums/.test(type) && state?.transfers?.at(-1)?.conns.has(conn))
          past.blockBytes += Number(cborFieldOf(body, "length") ?? data.length);
      }
      for (const effect of effects) {
        if (
          effect.kind === "trace" &&
          effect.mark === "upload_ended" &&
          effect.fields["ok"] !== (past.finished?.[0]?.ok ?? false)
        )
          throw new Violation("wrong_status", `the exit status of ${host.name} contradicts its reports`);
        if (effect.kind !== "report") continue;
        const [{ report }, ageMs] = [effect, host.clock.now().mono - past.startedAt];
        if (
          report.type === "error" &&
          !(report.code === SOURCE_EMPTY && client.upload.isEmpty) &&
          !(report.code === "large_blocks_unsupported" && mayRefuseLargeBlocks(model, client)) &&
          hasIntactDisk(model, host.name)
        )
          throw new Violation("source_blamed", `${host.name} reports ${report.code} of ${report.detail}`);
        const law = findBrokenLaw((LAWS[report.type] ?? {}) as Laws<Context>, {
          ...report,
          past,
          client,
          model,
          ageMs,
        });
        if (
          law !== undefined &&
          hasTrueMessages(model) &&
          !model.excuse("counted_by_machine", !hasUniqueIds())
        )
          throw new Violation(
            "wrong_status",
            `${host.name} reports the wrong ${law}: ${JSON.stringify({ ...report, offer: undefined })}`,
          );
        ((past[report.type] ??= []) as UploaderReport[]).push(report);
      }
    },
  };
};
