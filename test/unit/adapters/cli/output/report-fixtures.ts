/** Fixtures for reporter tests: the reports of one upload to one cluster, and an output that captures its text. */
import type { Output } from "../../../../../adapters/cli/output/sync-writer.ts";
import { type Reporter, withFail } from "../../../../../adapters/client/report/reporter.ts";
import type { Address, ImageId, MachineId, VPath } from "../../../../../kernel/core/model/ids.ts";
import type { UploadProgress, UploaderReport } from "../../../../../kernel/boundary/upload-events.ts";

export const IMAGE = "ab".repeat(32) as ImageId;
export const REPORT_SUBJECT = { cluster: "n1.example.org", path: "/site/current" as VPath, image: IMAGE };
const ADDRESS = "10.0.0.1:24783" as Address;
const MACHINE = "1".repeat(32) as MachineId;
const MIB = 1024 * 1024;

export function progress(changes: Partial<UploadProgress> = {}): UploaderReport {
  return {
    type: "progress",
    ...REPORT_SUBJECT,
    bytes: 50 * MIB,
    sentBytes: 50 * MIB,
    bytesTotal: 200 * MIB,
    accepted: [ADDRESS],
    received: [],
    waitingFor: ["n1", "n2"],
    bytesPerSecond: 10 * MIB,
    remainingMs: 15_000,
    ...changes,
  };
}

export const SCAN: Extract<UploaderReport, { type: "scan" }> = {
  type: "scan",
  source: "./build",
  bytes: 0,
  bytesTotal: 200 * MIB,
  files: 3,
};

export const SCANNED: UploaderReport = {
  type: "scanned",
  source: "./build",
  path: REPORT_SUBJECT.path,
  image: IMAGE,
  bytes: 200 * MIB,
  files: 3,
  directories: 2,
  links: 1,
  skipped: ["/socket"],
  closed: ["/privkey.pem"],
  closedCount: 1,
};

export const ACCEPTED: UploaderReport = { type: "accepted", host: ADDRESS, ...REPORT_SUBJECT };

export function received(number: number, waitingFor: readonly string[]): readonly UploaderReport[] {
  const sender = { host: `n${number}`, machine: MACHINE, forwarded: false, waitingFor };
  return [
    { type: "received", ...sender, ...REPORT_SUBJECT },
    { type: "safe", servers: number, ...REPORT_SUBJECT },
  ];
}

export function rejected(reason: string): UploaderReport {
  return { type: "rejected", host: ADDRESS, reason, fatal: true, ...REPORT_SUBJECT };
}

export const ABORTED: UploaderReport = {
  type: "aborted",
  host: "n2",
  machine: MACHINE,
  reason: "disk_full",
  ...REPORT_SUBJECT,
};

export const UNREACHABLE: UploaderReport = {
  type: "unreachable",
  cluster: REPORT_SUBJECT.cluster,
  host: ADDRESS,
  reason: "no connection",
};

export function finished(ok: boolean): UploaderReport {
  const end = { ok, why: ok ? "received" : "rejected", servers: ["n1", "n2"], known: 2 } as const;
  return {
    ...(progress({ received: ["n1", "n2"], waitingFor: [] }) as UploadProgress & UploaderReport),
    ...REPORT_SUBJECT,
    type: "finished",
    ...end,
    elapsedMs: 1_234,
  };
}

export type CapturedOutput = Output & { text: string };

export function captureOutput(): CapturedOutput {
  const output: CapturedOutput = {
    text: "",
    write(text) {
      output.text += String(text);
    },
  };
  return output;
}

/** Returns a reporter that discards everything, except for the methods that `overrides` overrides. */
export function stubReporter(overrides: Partial<Reporter>): Reporter {
  const noop = (): void => undefined;
  const methods = {
    keys: noop,
    report: noop,
    data: noop,
    bytes: noop,
    note: noop,
    error: noop,
  };
  return withFail({ ...methods, progressMs: 1_000, interrupted: noop, result: noop, ...overrides });
}
