/** Translates a step of a server's kernel into facts. It reads only the step's event and effects, never the kernel's state. */
import type { Effect } from "../../../kernel/boundary/effect.ts";
import { toHex } from "../../../kernel/core/base/text.ts";
import { type DecodedStep, type LoggedTraceEvent, parseTraceEvent } from "../../invariants/dispatch.ts";
import { ownReceiptIn, readCborItem } from "../../invariants/frame-decoder.ts";
import type { Fact } from "../../model/facts.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { SITE_KEY } from "../../world/network/addresses.ts";
import { statementsIn } from "../clients/signatures.ts";
import { readPreviousRun, versionIn } from "./inspect-server.ts";

/** Returns the client that connects from an address, or null. */
type ClientLookup = (address: string) => string | null;

export function recordServerStep(
  server: Host,
  { event, effects, sent, finished }: DecodedStep,
  record: (fact: Fact) => void,
  clientAt: ClientLookup,
): void {
  const host = server.name;
  if (event.kind === "keys_changed") record({ kind: "reloaded", host });
  if (event.kind === "keep_list")
    record({ kind: "keep_list_read", host, text: event.file.kind === "text" ? event.file.text : null });
  const done = finished?.result.ok === true ? finished.request : null;
  if (done?.kind === "recover") record(readPreviousRun(server));
  const value = finished?.result.ok === true ? finished.result.value : null;
  if (done?.kind === "load_votes" && done.key === SITE_KEY && value?.kind === "votes")
    record({ kind: "votes_loaded", host, state: value.state });
  if (done?.kind === "put_state")
    record({
      kind: "committed",
      host,
      path: done.place.path,
      version: versionIn(done.state),
      isDownload: false,
    });
  if (done?.kind === "keep_version") record({ kind: "kept", host, path: done.place.path });
  if (done?.kind === "save_log" && done.key === SITE_KEY && done.policy !== null) {
    const { requiredSignatures: signatures, environment } = done.policy;
    record({ kind: "policy_saved", host, signatures, environment });
  }
  if (done?.kind === "save_log")
    for (const [payload] of done.buckets.flatMap(({ body }) => readCborItem(body) as [Uint8Array][])) {
      for (const statement of statementsIn(payload))
        record({ kind: "record_saved", host, path: statement.path, statement });
    }
  for (const effect of effects)
    recordEffect(
      host,
      effect,
      ["remove", "recover_path"].includes(finished?.request.kind ?? ""),
      record,
      clientAt,
    );
  for (const frame of sent) {
    const receipt = ownReceiptIn(frame);
    if (receipt !== null) record({ kind: "receipt_sent", host, path: receipt[0], image: receipt[1] });
  }
}

function recordEffect(
  host: string,
  effect: Effect,
  isQueued: boolean,
  record: (fact: Fact) => void,
  clientAt: ClientLookup,
): void {
  if (effect.kind === "trace") {
    const fact = factOfLogEvent(host, parseTraceEvent(effect.mark, effect.fields), clientAt);
    if (fact !== null) record(fact);
  } else if (effect.kind === "stopped") {
    record({ kind: "stopped", host });
  } else if (effect.kind === "verify") {
    for (const payload of new Set(effect.checks.map((check) => check.payload))) {
      const item = readCborItem(payload);
      const [path, image, timestamp] = Array.isArray(item) ? item : [];
      if (typeof path === "string" && image instanceof Uint8Array)
        record({
          kind: "verifying",
          host,
          path,
          version: { image: toHex(image), timestamp: Number(timestamp) },
        });
    }
  } else if (effect.kind === "disk") {
    const { request } = effect;
    if (request.kind === "save_votes" && request.key === SITE_KEY && request.state !== null)
      record({ kind: "votes_stored", host, state: request.state });
    if (request.kind === "remove")
      record({ kind: "removing", host, path: request.place.path, version: request.floor, isQueued });
    if (request.kind === "examine_path" && request.deletion !== null)
      record({ kind: "setting_aside", host, path: request.place.path, deletedAt: request.deletion.time });
    if (request.kind === "put_promise" || request.kind === "put_state")
      record({ kind: "recording", host, path: request.place.path, version: versionIn(request.state) });
  }
}

function factOfLogEvent(
  host: string,
  { mark, fields, path, image, reason }: LoggedTraceEvent,
  clientAt: ClientLookup,
): Fact | null {
  const version = { image, timestamp: Number(fields["timestamp"]) };
  switch (mark) {
    case "upload_accepted":
      return { kind: "accepted", host, path, version };
    case "upload_refused":
      return {
        kind: "rejected",
        host,
        path,
        image,
        reason,
        client: clientAt(String(fields["client"])),
      };
    case "download_started":
      return { kind: "downloading", host, path, version };
    case "download_superseded":
      return { kind: "superseded", host, path, image };
    case "download_aborted":
      return { kind: "aborted", host, path, image, reason };
    case "download_done":
      return { kind: "committed", host, path, version, isDownload: true };
    case "image_removed":
      return { kind: "removed", host, path, version };
    case "image_missing":
    case "image_damaged":
      return { kind: "damage_reported", host, path };
    default:
      return null;
  }
}
