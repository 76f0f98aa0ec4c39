/** Translates the kernel's requests into arguments of `systemctl`, and its output into results. */
import type { SystemctlRequest, SystemctlResult, UnitStatus } from "../../kernel/boundary/systemd.ts";
import type { HookOutcome } from "../../kernel/core/model/hook-report.ts";

const PROPERTIES = [
  "ActiveState",
  "SubState",
  "Result",
  "Type",
  "InvocationID",
  "NRestarts",
  "ActiveEnterTimestampMonotonic",
  "StartLimitBurst",
  "StartLimitIntervalUSec",
] as const;

/** The responses of systemd and polkit to a user without the permission. The exit status differs between commands. */
const DENIAL = /Access denied|Permission denied|interactive authentication/i;

/** The units of a time span as `systemctl show` prints it, such as `1min 30s`. */
const MS_PER_UNIT: Readonly<Record<string, number>> = {
  us: 0.001,
  ms: 1,
  s: 1_000,
  min: 60_000,
  h: 3_600_000,
  d: 86_400_000,
  w: 604_800_000,
  month: 2_629_800_000,
  y: 31_557_600_000,
};

export function systemctlArgumentsOf({ command, unit }: SystemctlRequest): readonly string[] {
  const options = command === "show" ? [`--property=${PROPERTIES.join(",")}`] : [];
  return ["systemctl", "--no-ask-password", command, unit, ...options];
}

/** `monotonicMs` is the time on `CLOCK_MONOTONIC`, which systemd's timestamps use too. */
export function parseSystemctlResult(
  { command }: SystemctlRequest,
  outcome: HookOutcome,
  monotonicMs: number,
): SystemctlResult {
  if (outcome.kind !== "ok") return DENIAL.test(outcome.output) ? { ...outcome, isDenied: true } : outcome;
  const status = command === "show" ? parseStatus(outcome.output, monotonicMs) : null;
  return status === null ? outcome : { ...outcome, output: "", status };
}

function parseStatus(output: string, monotonicMs: number): UnitStatus | null {
  const text = (name: (typeof PROPERTIES)[number]): string =>
    new RegExp(`^${name}=(.*)$`, "m").exec(output)?.[1] ?? "";
  const count = (name: (typeof PROPERTIES)[number]): number => Number(text(name)) || 0;
  if (text("ActiveState") === "") return null;
  const burst = count("StartLimitBurst");
  const intervalMs = parseTimeSpan(text("StartLimitIntervalUSec"));
  return {
    state: text("ActiveState"),
    subState: text("SubState"),
    result: text("Result"),
    isOneshot: text("Type") === "oneshot",
    invocation: text("InvocationID"),
    restarts: count("NRestarts"),
    uptimeMs: Math.max(0, Math.floor(monotonicMs - count("ActiveEnterTimestampMonotonic") / 1_000)),
    startLimit: burst > 0 && intervalMs > 0 ? { burst, intervalMs } : null,
  };
}

function parseTimeSpan(text: string): number {
  if (text === "infinity") return Number.MAX_SAFE_INTEGER;
  let ms = 0;
  for (const [, amount, unit = ""] of text.matchAll(/([\d.]+)([a-z]+)/g))
    ms += Number(amount) * (MS_PER_UNIT[unit] ?? 0);
  return Math.ceil(ms);
}
