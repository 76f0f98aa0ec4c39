/** Surveyed servers for the tests of the terminal output. */
import type { SurveyedServer } from "../../../../../../adapters/client/report/server-state.ts";
import type { ServerHolding } from "../../../../../../kernel/client/survey/survey.ts";
import type { Address, ImageId, MachineId } from "../../../../../../kernel/core/model/ids.ts";
import type { ServerName } from "../../../../../../kernel/boundary/upload-events.ts";
import { REPORT_SUBJECT } from "../report-fixtures.ts";

export const NOW = Date.UTC(2026, 0, 1, 12);
export const PREVIOUS = "cd".repeat(32) as ImageId;

export function server(
  number: number,
): ServerName & { readonly address: Address; readonly machine: MachineId } {
  const machine = String(number).padStart(32, "0") as MachineId;
  return { machine, address: `10.0.0.${number}:24783` as Address, hostname: `web${number}` };
}

export function holding(
  image: ImageId,
  minutesAgo: number,
  overrides: Partial<ServerHolding> = {},
): ServerHolding {
  const since = new Date(NOW - minutesAgo * 60_000).toISOString();
  return { path: REPORT_SUBJECT.path, image, since, state: "complete", ...overrides };
}

export function surveyedServer(
  number: number,
  holdings: readonly ServerHolding[],
  overrides: Partial<SurveyedServer> = {},
): SurveyedServer {
  const flags = {
    answered: true,
    isConfigured: true,
    reportsSilentPeers: true,
    isHeard: true,
    isCopy: false,
  };
  const empty = {
    versions: null,
    refused: null,
    aheadMs: null,
    silence: null,
    denial: null,
    problems: [],
    features: [],
  };
  return {
    ...server(number),
    addresses: [server(number).address],
    holdings,
    ...flags,
    ...empty,
    ...overrides,
  };
}
