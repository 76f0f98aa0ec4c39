/** Runs the kernel's routines for records (`kernel/client/records/`) against a real cluster, and explains their failures. */
import { LIST_PAGE_BYTES_MAX } from "../../../kernel/boundary/status/status-page-parser.ts";
import type { RecordFailure, RecordSettings, Refusal } from "../../../kernel/client/records/commands.ts";
import { createSubmitter } from "../../../kernel/client/records/submitter.ts";
import type { UpdateRoutine } from "../../../kernel/client/update/routine.ts";
import { unreachable } from "../../../kernel/core/base/assert.ts";
import { type ErrorResult, errorResult } from "../../../kernel/core/base/result.ts";
import { fromHex } from "../../../kernel/core/base/text.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import type { Annotations, SignedPayload } from "../../../kernel/core/model/record.ts";
import { createVerifier } from "../../crypto/primitives/signature-verifier.ts";
import { createKeySigner } from "../../crypto/ssh-keys/key-signer.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { isReadAccessDenied } from "../connection/access-denials.ts";
import { createStatusClient } from "../connection/status-client.ts";
import { formatReadError } from "../read/read-errors.ts";
import { surveyWithRetry } from "../read/read-image.ts";
import { groupBy, joinNames } from "../report/format.ts";
import { type ClientErrorCode, explainUploadReason } from "../report/reason-codes.ts";
import { createServerNames } from "../report/server-names.ts";
import { printable } from "../report/text-formatting.ts";
import type { ReadSettings } from "../settings.ts";
import { locally, runUpdateRoutine, type StepPerformers } from "../update/run-routine.ts";

/** A full log is several megabytes long. */
const LOG_PAGE_TIMEOUT_MS = 30_000;
const SUBMIT_TIMEOUT_MS = 10_000;

export type RecordCommand = Pick<ReadSettings, "access" | "features" | "entryPoints" | "project"> & {
  readonly path: VPath;
  readonly record?: Annotations | undefined;
};

/** `code` is a reason code of the client or of a server. */
export type RecordError = ErrorResult<ClientErrorCode>;

/** Returns a client for the pages of a log, which can be large. */
export function createLogClient(access: RecordCommand["access"]): ReturnType<typeof createStatusClient> {
  return createStatusClient(access, { pageMs: LOG_PAGE_TIMEOUT_MS, bytesMax: LIST_PAGE_BYTES_MAX });
}

export async function runRecordRoutine<Value>(
  { path, access, features }: RecordCommand,
  routine: UpdateRoutine<Value>,
): Promise<Value | { readonly kind: "may_not_read" }> {
  const { get } = createLogClient(access);
  let isDenied = false;
  const result = await runUpdateRoutine(routine, {
    signal: access.signal,
    async survey(from) {
      const servers = await surveyWithRetry(path, {
        ...from,
        access,
        deadlineMs: access.withTunnelTime(from.deadlineMs),
      });
      isDenied = isReadAccessDenied(servers);
      return servers;
    },
    page: ({ address, target }) => get(address, target),
    submit: submitPerformer({ access, features }),
  });
  return isDenied ? { kind: "may_not_read" } : result;
}

export function submitPerformer({
  access,
  features,
}: Pick<RecordCommand, "access" | "features">): NonNullable<StepPerformers["submit"]> {
  return async (submission) => {
    const { runClientMachine } = await import("../connection/client-driver.ts");
    const submitter = createSubmitter(submission, features, access.withTunnelTime(SUBMIT_TIMEOUT_MS));
    await runClientMachine(submitter, { access, features });
    return submitter.result();
  };
}

export function recordSettingsOf(
  { path, entryPoints, access, record = {} }: RecordCommand,
  keys: readonly SigningKey[],
): RecordSettings {
  const signer = createKeySigner(access.warn);
  const sign = async (payload: Uint8Array): Promise<readonly SignedPayload[]> =>
    (await signer.sign(keys, payload)).map(({ publicKey, signature }) => ({
      payload,
      key: publicKey,
      signature,
    }));
  return {
    path,
    entryPoints,
    annotations: record,
    startedAt: Date.now(),
    sign: (payload) => locally(() => sign(payload)),
  };
}

/** Returns whether each signature is valid. */
export function verifyRecords(records: readonly SignedPayload[]): Promise<readonly boolean[]> {
  const checks = records.map(({ payload, signature, key }) => ({
    payload,
    signature,
    publicKey: fromHex(key),
  }));
  return new Promise((done) => createVerifier().verify(checks, done));
}

/** @param effect what the servers without records would do, and the way around it */
export function describeRecordFailure(
  { path, entryPoints, access }: RecordCommand,
  failure: RecordFailure | { readonly kind: "may_not_read" },
  effect: string,
): RecordError {
  const where = printable(path);
  switch (failure.kind) {
    case "may_not_read":
    case "unreachable": {
      const error = errorResult(failure.kind, `no response from ${entryPoints.join(" ")}`);
      return errorResult(error.code, formatReadError(where, error, access.diagnostics));
    }
    case "no_config":
      return errorResult(
        "not_served",
        `${where}: no server is configured for this base directory: check the first component of the path`,
      );
    case "older_servers": {
      const verb = failure.names.length === 1 ? "does" : "do";
      return errorResult(
        "older_servers",
        `${where}: ${printable(joinNames(failure.names, 20))} ${verb} not support records${effect}`,
      );
    }
    case "rejected":
      return errorResult(
        (failure.refusals[0]?.reason ?? "") as ClientErrorCode,
        `${where}: ${describeRefusals(failure.refusals)}`,
      );
    default:
      return unreachable(failure);
  }
}

export function describeRefusals(refusals: readonly Refusal[]): string {
  const names = createServerNames(refusals.map(({ server }) => server));
  return Array.from(
    groupBy(refusals, ({ reason }) => reason),
    ([reason, group]) => {
      const explanation = explainUploadReason(reason);
      return `rejected by ${names.list(group.map(({ server }) => server))} (${printable(reason)})${explanation === null ? "" : `: ${explanation}`}`;
    },
  ).join("; ");
}
