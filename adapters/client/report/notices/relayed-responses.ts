/** Notifies the user when a server's response was relayed by another server. */
import type { SurveyedServer } from "../../../../kernel/client/survey/survey.ts";
import { jsonObject } from "../json-schema.ts";
import type { WARNING_REASONS } from "../reason-codes.ts";
import { formatServerNames } from "./server-descriptions.ts";
import { createServerNames } from "../server-names.ts";
import { describeRelays } from "../server-state.ts";
import type { Reporter } from "../reporter.ts";

/** Prints one note for each relay, listing the servers that were reached through it. */
export function noteRelayedResponses(servers: readonly SurveyedServer[], reporter: Reporter): void {
  if (reporter.terminal !== undefined) {
    for (const line of describeRelays(servers, createServerNames(servers))) reporter.note(line);
    return;
  }
  const reason: keyof typeof WARNING_REASONS = "relayed";
  for (const relay of new Set(servers.flatMap(({ relayedBy }) => relayedBy ?? []))) {
    const relayed = servers.filter(({ relayedBy }) => relayedBy === relay);
    const message = `${formatServerNames(relayed)}: not reached directly; the response was relayed by ${relay}`;
    const hosts = relayed.map(({ address }) => address);
    reporter.note(`note: ${message}`, jsonObject("warning", { reason, message, host: relay, hosts }));
  }
}
