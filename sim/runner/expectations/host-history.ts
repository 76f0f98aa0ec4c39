/** Records the activity of hosts, as far as a script's expectations refer to it. */
import type { Effect } from "../../../kernel/boundary/effect.ts";
import { surveyResults, type SurveyState } from "../../../kernel/client/survey/survey.ts";
import { readFrame } from "../../invariants/frame-decoder.ts";
import { getOrCreate } from "../../invariants/tables.ts";
import type { HISTORY_SUBJECTS, Subject } from "../../scenarios/script/expectation-grammar.ts";
import { actionsOf, type Script } from "../../scenarios/script/script.ts";
import type { Host, HostObserver } from "../../world/hosts/host-types.ts";
import { sumBy } from "../checking/counters.ts";
import { compilePattern, type Observation, observationOf } from "./observation.ts";

export type HostHistory = Required<Pick<HostObserver, "stepped" | "performed">> & {
  observe(host: Host, subject: Subject): readonly Observation[];
  /** The client that first scanned each image, by image ID. */
  readonly scanners: ReadonlyMap<string, string>;
};

export function createHostHistory(script: Script, now: () => number): HostHistory {
  const wanted = (script.expectations ?? []).map(({ subject, name }) => ({
    subject,
    names: compilePattern(name),
  }));
  const subjects = new Set(wanted.map(({ subject }) => subject));
  const surveyors = actionsOf(script).flatMap((verb) =>
    verb.kind === "read" && verb.wanted === "servers" ? [verb.client] : [],
  );
  const records = new Map<string, (Observation & { readonly time: number })[]>();
  const peers = new Map<string, string>();
  const scanners = new Map<string, string>();

  function record(host: Host, subject: keyof typeof HISTORY_SUBJECTS, name: string, value: object): void {
    if (!subjects.has(subject)) return;
    // The name of a surveyed server is still an address here, so it cannot be matched yet.
    if (wanted.some((each) => each.subject === subject && (subject === "surveyed" || each.names.test(name))))
      getOrCreate(records, `${host.name} ${subject}`, () => []).push({
        ...observationOf(name, value),
        time: now(),
      });
  }

  function recordEffect(host: Host, effect: Effect): void {
    record(host, "effect", effect.kind, effect);
    if (effect.kind === "trace") record(host, "log", effect.mark, effect.fields);
    else if (effect.kind === "report") {
      const { report } = effect;
      if (report.type === "scanned") getOrCreate(scanners, report.image, () => host.name);
      record(host, "report", report.type, report);
    } else if (effect.kind === "send_datagram")
      record(host, "sent", "datagram", { size: effect.bytes.length, peer: effect.to });
    else if (effect.kind === "send_frame" && subjects.has("sent")) {
      const { type = "invalid", kind, body } = readFrame(effect.bytes) ?? {};
      const fields = body instanceof Map ? Object.fromEntries(body as Map<string, unknown>) : {};
      const peer = peers.get(`${host.name} ${effect.conn}`);
      record(host, "sent", type, { ...fields, kind, size: effect.bytes.length, peer });
    } else if (effect.kind === "stopped" && surveyors.includes(host.name))
      for (const server of surveyResults(host.inspect() as SurveyState))
        record(host, "surveyed", server.address, server);
  }

  return {
    scanners,
    stepped(host, event, effects) {
      if (event.kind === "conn_open") peers.set(`${host.name} ${event.conn}`, event.address);
      for (const effect of effects) recordEffect(host, effect);
    },
    performed(host, call, request) {
      if (!subjects.has("call")) return;
      const batch = call.call === "digest_names" && { length: sumBy(call.sizes, Number) };
      record(host, "call", call.call, { ...call, ...batch, request });
    },
    observe: (host, subject) =>
      (records.get(`${host.name} ${subject}`) ?? []).map(({ name, fields, time }) => ({
        name,
        fields: [...fields, ["time", time], ["age", now() - time]],
      })),
  };
}
