/** The output and the exit statuses that `delete`, `approve` and `history --all` share. */
import type { RecordOutcome } from "../../../kernel/client/records/commands.ts";
import type { RecordError } from "../../client/records/record-tasks.ts";
import type { JsonFields } from "../../client/report/json-schema.ts";
import { serverToJson } from "../../client/report/notices/server-descriptions.ts";
import type { ClientErrorCode } from "../../client/report/reason-codes.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import { SYSEXIT } from "../session/exit-status.ts";

const EXIT_BY_CODE: Partial<Record<ClientErrorCode, number>> = {
  unreachable: SYSEXIT.unreachable,
  not_served: SYSEXIT.noInput,
  nothing_there: SYSEXIT.noInput,
  no_such_version: SYSEXIT.noInput,
  servers_silent: SYSEXIT.again,
  deadline: SYSEXIT.again,
  superseded: SYSEXIT.again,
};

export function failRecordCommand(reporter: Reporter, path: string, { code, detail }: RecordError): number {
  return reporter.fail(code, detail, EXIT_BY_CODE[code] ?? SYSEXIT.refused, { path });
}

export function serverFieldsOf({
  confirmed,
  unconfirmed,
}: Pick<RecordOutcome, "confirmed" | "unconfirmed">): Pick<JsonFields<"deleted">, "servers" | "missing"> {
  return { servers: confirmed.map(serverToJson), missing: unconfirmed.map(serverToJson) };
}
