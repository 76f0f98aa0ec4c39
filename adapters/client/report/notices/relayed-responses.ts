/** Notifies the user when a server's response was relayed by another server. */
import type { SurveyedServer } from "../../../../kernel/client/survey/survey.ts";
import { formatServerNames } from "./server-descriptions.ts";
import { createServerNames } from "../server-names.ts";
import { describeRelays } from "../server-state.ts";
import { type Reporter, printWarning } from "../reporter.ts";

/** Prints one note for each relay, listing the servers that were reached through it. */
export function noteRelayedResponses(servers: readonly SurveyedServer[], reporter: Reporter): void {
  if (reporter.terminal !== undefined) {
    for (const line of describeRelays(servers, createServerNames(servers))) reporter.note(line);
    return;
  }
  for (const relay of new Set(servers.flatMap(({ relayedBy }) => relayedBy ?? []))) {
    const relayed = servers.filter(({ relayedBy }) => relayedBy === relay);
    const message = `${formatServerNames(relayed)}: not reached directly; the response was relayed by ${relay}`;
    const hosts = relayed.map(({ address }) => address);
    printWarning(reporter, { reason: "relayed", message, host: relay, hosts }, "note");
  }
}
