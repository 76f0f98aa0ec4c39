/** Lists the events in the log of a path or a directory, and verifies their signatures. */
import type { NamedKey } from "../../../kernel/client/deployment/history.ts";
import { eventsOf, type LogEvent, type MergedLog, readLog } from "../../../kernel/client/records/read-log.ts";
import type { SurveyedServer } from "../../../kernel/client/survey/survey.ts";
import { okResult } from "../../../kernel/core/base/result.ts";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import type { TrustPolicy } from "../trust/trusted-keys.ts";
import {
  describeRecordFailure,
  type RecordCommand,
  type RecordError,
  runRecordRoutine,
  verifyRecords,
} from "./record-tasks.ts";

export type ListedEvent = LogEvent & {
  readonly signers: readonly NamedKey[];
  /** Null unless the signatures were checked. `untrusted` means valid, but by no key in `--trusted-keys`. */
  readonly verdict: "valid" | "invalid" | "untrusted" | null;
};

export type ListedLog = {
  readonly events: readonly ListedEvent[];
  readonly log: MergedLog["log"];
  readonly responding: readonly SurveyedServer[];
  readonly silent: readonly SurveyedServer[];
};

/** `--trusted-keys` implies `verify`. */
export async function listLog(
  command: RecordCommand & { readonly verify: boolean },
  trust: TrustPolicy,
): Promise<{ readonly ok: true; readonly value: ListedLog } | RecordError> {
  const merged = await runRecordRoutine(command, readLog(command.path, command.entryPoints));
  if (merged.kind !== "log")
    return describeRecordFailure(
      command,
      merged,
      ", so there is no log: list the kept versions without --all",
    );
  const isChecked = command.verify || trust.mustBeSigned;
  // A rollback shows the message of an earlier entry, which is verified as an event of its own.
  const events = eventsOf(merged.log);
  const records = isChecked ? events.flatMap((event) => event.records) : [];
  const results = await verifyRecords(records);
  const invalid = new Set(records.filter((_, at) => results[at] !== true));
  const verdictOf = ({ records, keys, time }: LogEvent): ListedEvent["verdict"] => {
    if (records.some((record) => invalid.has(record))) return "invalid";
    const isTrusted = trust.keys.some(
      (key) => keys.includes(key) && time <= (trust.ends?.get(key) ?? Infinity),
    );
    return isTrusted || !trust.mustBeSigned ? "valid" : "untrusted";
  };
  const signerOf = (key: string): NamedKey => {
    const { comment = null, isAuthorised = true } = merged.signers.get(key) ?? {};
    return { key: key as PublicKey, comment, isRevoked: !isAuthorised };
  };
  return okResult({
    log: merged.log,
    events: events.map((event) => ({
      ...event,
      signers: event.keys.map(signerOf),
      verdict: isChecked ? verdictOf(event) : null,
    })),
    responding: merged.responding,
    silent: merged.silent,
  });
}
