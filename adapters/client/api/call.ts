/**
 * One call of the library. Like a command, it has its own reporter and diagnostics, so that concurrent calls cannot affect each
 * other's errors. It leases connections from its cluster's pool, and an interruption closes those.
 */
import { setMaxListeners } from "node:events";
import type { ServerName, UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import { UPLOADER_DEFAULTS } from "../../../kernel/client/upload/uploader.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { assert } from "../../../kernel/core/base/assert.ts";
import { CANARY_FAILED, TAKEN_BACK, rejectionsOf } from "../../../kernel/client/outcome/failures.ts";
import { deriveOutcome, deriveBuildOutcome } from "../../../kernel/client/outcome/derive-outcome.ts";
import type { AgentWarning } from "../../crypto/ssh-keys/key-signer.ts";
import { describeFailureCauses } from "../report/outcome/failure-causes.ts";
import { ClusterAccess } from "../connection/cluster-access.ts";
import {
  type OutputState,
  type UploadStatus,
  applyReport,
  createOutputState,
  shouldPrintOnce,
} from "../report/upload-state.ts";
import type { ReadSettings, UploadSettings } from "../settings.ts";
import { type Reporter, withFail } from "../report/reporter.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import type { TlsNoticeMessage } from "../report/notices/tls-notices.ts";
import { type TrustPolicy, loadTrustPolicy } from "../trust/trusted-keys.ts";
import { classifyError } from "../report/classify-error.ts";
import { describeOutcome } from "../report/outcome/describe-outcome.ts";
import {
  formatConnectionFailure,
  formatSourceError,
  formatSourceWarnings,
} from "../report/notices/upload-messages.ts";
import { isNewWarning, isWarningReport, warningOf } from "../report/notices/upload-warnings.ts";
import { printPublicKey } from "../../crypto/ssh-keys/public-keys.ts";
import { serverNamesOf } from "../report/server-names.ts";
import { surveyFailedUploads } from "../upload/post-upload-queries.ts";
import { unlessAborted } from "../../runtime/unless-aborted.ts";
import { quoted } from "../report/text-formatting.ts";
import { formatWaitingLines } from "../report/notices/waiting-messages.ts";
import { parseAnnotationInput } from "../input/annotations.ts";
import { CiruelaError, unwrap } from "./error.ts";
import type { Configuration } from "./configuration.ts";
import { usageError } from "./arguments.ts";
import type * as api from "./declarations.d.ts";
import { type BuildIds, recordSurvey } from "../../../kernel/client/deployment/build-ids.ts";

const PROGRESS_INTERVAL_MS = 1_000;
const READ_TIMEOUT_MS = 60_000;
/** Each of these reports a change of a watch's status, so the same message can recur. */
const WATCH_STATUS_CODES = new Set<string | null>([
  "watch_interrupted",
  "watch_servers_behind",
  "watch_resumed",
]);

/** The default reason of an abort would capture a stack trace at the end of every call. */
const CALL_ENDED = new DOMException("the call has ended", "AbortError");

/** The pools of the clusters that have warned about their pinned fingerprint. */
const outdatedPins = new WeakSet<object>();

type ReportedError = { readonly code: string; readonly message: string };

export class Call {
  readonly settings: ReadSettings;
  readonly uploadSettings: UploadSettings;
  readonly reporter: Reporter;
  /** Set once a signed version may have reached a server. An interruption then leaves the outcome unknown. */
  mayHaveSent = false;
  /** The source, if it is a temporary directory. Its name and file modes mean nothing to the caller. */
  stagedDirectory: string | null = null;
  readonly #configuration: Configuration;
  readonly #options: api.WriteOptions;
  readonly #closed: AbortSignal;
  readonly #controller = new AbortController();
  readonly #state: OutputState;
  readonly #errors: ReportedError[] = [];
  /** The first failed authentication, which explains a later `unreachable`. */
  #denial: ReportedError | null = null;
  /** Replaces the error for an interruption, if one of the caller's callbacks has caused it. */
  #failure: { readonly error: unknown } | null = null;

  constructor(configuration: Configuration, closed: AbortSignal, options: api.WriteOptions) {
    if (closed.aborted) throw usageError("the cluster is closed: call connect again");
    const { accessOptions, environment, keys, entryPoints, project } = configuration;
    const access = new ClusterAccess(
      accessOptions.port,
      this.#controller.signal,
      Date.now(),
      configuration.pool,
    );
    const warn = ({ reason, message }: AgentWarning | TlsNoticeMessage): void => this.#warn(reason, message);
    const notify = (notice: TlsNoticeMessage): void => {
      if (notice.reason !== "new_cluster" && notice.reason !== "outdated_fingerprint")
        this.#denial ??= { code: notice.reason, message: notice.message };
      // Each call that dials would repeat this warning.
      if (notice.reason === "outdated_fingerprint" && outdatedPins.has(configuration.pool)) return;
      if (notice.reason === "outdated_fingerprint") outdatedPins.add(configuration.pool);
      warn(notice);
    };
    unwrap(access.configure({ ...accessOptions, keys, notify, warn }, environment));
    const { timeoutMs, confirm = project?.confirm ?? null } = options;
    this.#configuration = configuration;
    this.#options = options;
    this.#closed = closed;
    this.#state = createOutputState(access.diagnostics);
    this.settings = { ...configuration, access, deadlineMs: Math.ceil(timeoutMs ?? READ_TIMEOUT_MS) };
    this.uploadSettings = {
      ...UPLOADER_DEFAULTS,
      ...this.settings,
      deadlineMs: Math.ceil(timeoutMs ?? UPLOADER_DEFAULTS.deadlineMs),
      confirm,
      clusters: [{ name: entryPoints.join(","), entryPoints }],
      diskThreads: 1,
      record: unwrap(
        parseAnnotationInput(
          options.message ?? null,
          Object.entries(options.meta ?? {}),
          options.environment ?? project?.environment ?? null,
        ),
      ),
    };
    this.reporter = this.#createReporter();
    for (const signal of options.signal === undefined ? [closed] : [closed, options.signal]) {
      setMaxListeners(0, signal); // Node.js would print a warning for the eleventh call that shares a signal.
      signal.addEventListener("abort", this.end);
    }
    if (options.signal?.aborted === true) this.end();
  }

  /** Closes the call's connections, and stops its work. */
  readonly end = (): void => {
    for (const signal of [this.#closed, this.#options.signal]) signal?.removeEventListener("abort", this.end);
    this.#controller.abort(CALL_ENDED);
  };

  /** Returns the user's keys, or throws if they cannot sign. */
  signingKeys(): readonly SigningKey[] {
    const { keys, keyProblem } = this.#configuration;
    if (keyProblem !== null) throw new CiruelaError("keys", keyProblem);
    return keys;
  }

  async trustPolicy(path: VPath): Promise<TrustPolicy> {
    return unwrap(await loadTrustPolicy(this.settings, path, this.#configuration.keys));
  }

  /** Runs the call's work, and then ends the call. */
  async run<Value>(work: (call: Call) => Promise<Value>): Promise<Value> {
    const { signal } = this.#controller;
    try {
      signal.throwIfAborted();
      const value = await unlessAborted(work(this), signal);
      signal.throwIfAborted();
      return value as Value;
    } catch (error) {
      throw this.toError(error);
    } finally {
      this.end();
    }
  }

  /** Ends the call, and makes it reject with this error. */
  failWith(error: unknown): void {
    this.#failure ??= { error };
    this.end();
  }

  throwIfFailed(): void {
    if (this.#failure !== null) throw this.#failure.error;
  }

  /** Converts the exception that ended the call into the one that the caller receives. */
  toError(error: unknown): unknown {
    if (this.#failure !== null) return this.#failure.error;
    const outcome = this.mayHaveSent ? "unknown" : "not_applied";
    if (this.#controller.signal.aborted) {
      const { signal } = this.#options;
      const message = this.#closed.aborted
        ? "the cluster was closed during the call"
        : "the call was aborted";
      const effect = this.mayHaveSent
        ? "; servers that have received the version continue without the client"
        : "";
      return new CiruelaError("interrupted", message + effect, {
        outcome,
        ...(signal?.aborted === true ? { cause: signal.reason } : {}),
      });
    }
    if (!(error instanceof CiruelaError))
      return new CiruelaError(...classifyError(error), { outcome, cause: error });
    const { keyProblem } = this.#configuration;
    const isKeyUnusable = this.#denial?.code === "key_not_allowed" && keyProblem !== null;
    const denial = isKeyUnusable
      ? { code: "keys", message: `the cluster is closed, and no key can be used: ${keyProblem}` }
      : this.#denial;
    const isConsequence =
      error.code === "unreachable" ||
      (error.code === "deadline" && error.outcome === "not_applied") ||
      (error.code === "may_not_read" && this.#denial?.code === "key_not_allowed");
    return denial !== null && isConsequence
      ? new CiruelaError(denial.code, denial.message, { outcome: error.outcome })
      : error;
  }

  /** Returns the result of the call's successful upload. */
  deployment(path: VPath): api.Deployment {
    const [upload] = this.#state.uploads.values();
    assert(upload !== undefined, "an upload that succeeds has reported its image");
    const deployed = deriveOutcome(upload).state === "deployed";
    const [servers, missing] = [upload.holders.map(serverOf), deployed ? upload.missing.map(serverOf) : []];
    return { path, image: upload.image, deployed, servers, missing, sentBytes: upload.sentBytes };
  }

  /**
   * Explains why the call's upload failed. It surveys the servers first, because only they know where the version is live.
   *
   * @param known the outcome, if the caller knows better than the last upload
   */
  async uploadError(known?: api.Outcome): Promise<CiruelaError> {
    await surveyFailedUploads(this.reporter, this.uploadSettings);
    const [upload] = this.#state.uploads.values();
    const outcome = known ?? (upload === undefined ? "not_applied" : outcomeOf(upload));
    const [reported] = this.#errors;
    if (reported !== undefined)
      return new CiruelaError(
        reported.code,
        reported.message.replace(quoted(this.stagedDirectory ?? "\0"), "the source"),
        { outcome },
      );
    assert(upload !== undefined, "an upload that fails before it starts reports an error");
    const causes = describeFailureCauses(
      upload,
      serverNamesOf(upload),
      this.#configuration.keys.map(({ publicKey }) => printPublicKey(publicKey)),
    );
    const connections = [...this.#state.connectionFailures.values()].map((each) =>
      formatConnectionFailure(each, upload.diagnostics),
    );
    const builds: BuildIds = new Map();
    recordSurvey(builds, upload.survey);
    const derived = deriveBuildOutcome(upload, builds);
    const isOpen = outcome === "unknown" && derived.state === "not_deployed";
    const summary = describeOutcome(
      upload,
      upload.path,
      isOpen ? { ...derived, state: "pending", mayGoLive: true } : derived,
    );
    const message = [summary, ...causes.flat(), ...connections].join("\n");
    return new CiruelaError(reasonOf(upload), message, { outcome, imagesToApprove: upload.approval?.images });
  }

  #createReporter(): Reporter {
    const ignore = (): void => {};
    return withFail({
      progressMs: PROGRESS_INTERVAL_MS,
      uploads: this.#state.uploads,
      report: (report) => this.#handleReport(report),
      note: (line, object) => {
        const code = object?.type === "warning" && "reason" in object ? String(object.reason) : null;
        if (code !== null || line.startsWith("warning: ")) this.#warn(code, line);
      },
      error: (code, message) => void this.#errors.push({ code, message }),
      keys: ignore,
      data: ignore,
      bytes: ignore,
      interrupted: ignore,
      result: ignore,
    });
  }

  #handleReport(report: UploaderReport): void {
    const upload = applyReport(this.#state, report);
    if (report.type === "scanned") this.mayHaveSent = true;
    if (report.type === "error") this.#errors.push({ code: report.code, message: formatSourceError(report) });
    if (report.type === "scanned" && this.stagedDirectory === null)
      for (const line of formatSourceWarnings(report)) this.#warn(null, line);
    if (report.type === "waiting") {
      const stuck = report.changed.filter(({ cause }) => cause === "unreachable" || cause === "no_source");
      for (const line of formatWaitingLines(report, stuck, this.#state.diagnostics)) this.#warn(null, line);
    }
    // `#warn` drops only identical lines, but each server's line about the same added files or layout has its own host.
    const isPerServer = report.type === "added_files" || report.type === "code_in_place";
    if (isWarningReport(report) && (!isPerServer || isNewWarning(this.#state, report))) {
      const { reason, message } = warningOf(report);
      this.#warn(reason, message);
    }
    if (report.type !== "scan" && report.type !== "progress" && report.type !== "finished") return;
    const { bytesTotal } = report;
    const bytes = Math.min(report.bytes, bytesTotal); // Several servers can request the same block.
    const servers = upload?.holders.map(serverOf) ?? [];
    this.#notify(() =>
      this.#options.onProgress?.({ phase: upload === null ? "scan" : "upload", bytes, bytesTotal, servers }),
    );
  }

  #warn(code: string | null, line: string): void {
    if (WATCH_STATUS_CODES.has(code) || shouldPrintOnce(this.#state, line))
      this.#notify(() => this.#configuration.warn(code, line.replace(/^(?:warning|note): /, "")));
  }

  /** Runs `onProgress` or `onWarning`. An exception must not unwind the state machine, and the caller still needs the outcome. */
  #notify(callback: () => unknown): void {
    const { signal } = this.#controller;
    if (signal.aborted) return;
    void (async () => callback())().catch((cause: unknown) => {
      // Once the call has ended, this is an unhandled rejection like any other.
      if (signal.aborted && this.#failure === null) throw cause;
      const outcome = this.mayHaveSent ? "unknown" : "not_applied";
      this.failWith(
        new CiruelaError("interrupted", `onProgress or onWarning failed: ${String(cause)}`, {
          outcome,
          cause,
        }),
      );
    });
  }
}

export function serverOf({ address, hostname, machine }: ServerName): api.Server {
  return { address, hostname, machineId: machine };
}

function outcomeOf(upload: UploadStatus): api.Outcome {
  const change = upload.finished?.outcome?.kind;
  const { state, mayGoLive, containedIn } = deriveOutcome(upload);
  // The voters give no verdict on a version that the servers have rejected, but a complete survey does.
  const isSurveyed = upload.survey.length > 0 && upload.survey.every(({ answered }) => answered);
  if (change === "unknown") return state === "not_deployed" && isSurveyed ? "not_applied" : change;
  if (change !== undefined) return change === "made" ? "applied" : "not_applied";
  if (state === "partial" || containedIn !== null) return "applied";
  // A conditional change may have been based on a version that a server has confirmed.
  if (state === "superseded" && upload.holders.length > 0) return "unknown";
  return mayGoLive || upload.finished === null ? "unknown" : "not_applied";
}

/** Returns the most specific reason code: that of a server, unless it only follows from another server's failure. */
function reasonOf(upload: UploadStatus): string {
  const { why = "rejected", outcome } = upload.finished ?? {};
  if (outcome?.kind === "superseded") return "superseded";
  if (why !== "rejected" && why !== "received") return why;
  const reasons = rejectionsOf(upload).map(({ reason }) => reason);
  return reasons.find((each) => each !== CANARY_FAILED && each !== TAKEN_BACK) ?? reasons[0] ?? "rejected";
}
