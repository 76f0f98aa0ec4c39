/**
 * The reference model of wasted work. The kernel recovers from most errors by retrying or by taking a slower path, so
 * a bug often costs only time. Before the first fault nothing may fail or be repeated, and a process never leaks a file.
 */
import { byteString } from "../../../kernel/core/base/text.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { Violation } from "../violation.ts";
import { type InspectedCluster, versionsAt, type WhiteBoxChecker } from "../white-box/checker.ts";
import { firstFaultAt } from "./expectations.ts";
import type { DecodedStep } from "../dispatch.ts";

/** The disk errors and error responses that need no fault: a cache miss, a future signature, load, or a replaced version. */
const EXPECTED_ERRORS =
  /^(index_missing|clock_behind|missing|source_changed|index_not_text|stage_incomplete|block not found.*|busy|too_many_requests|CantReadBlock|IndexNotFound|index (not found|over limit))$/;
/** The log events that only a fault can cause. */
const FAULT_SYMPTOMS =
  /^(frame_refused|delta_refused|download_stalled|page_failed|packet_too_large|looks_again|last_run_cut|image_missing|image_damaged|version_evicted|peer_id_changed|peer_address_confirmed|voters_forced)$/;
/** The log events and client reports which show that versions compete, so that work may be abandoned from now on. */
const CONTENTION = /^(download_superseded|download_aborted|image_removed|rejected)$/;
/** The messages and reports that may recur, because they poll or are sent once for each client or connection. */
const REPEATABLE =
  /^(GetBaseDir|Have|ReceivedImage|AbortedImage|Vote|Outcome|PublishImage|Index|progress|hooks|scan)$/;
const REPEAT_MICROS = 100_000;
const SHORT_FRAME_BYTES = 1_024;

export function createWasteChecker({ script, world, nodes, clients }: InspectedCluster): WhiteBoxChecker {
  let calmUntil = firstFaultAt(script);
  /** True once a request has been refused, after which any request may be retried. */
  let mayRetry = false;
  const readsRandomly = script.lines.some(({ verb }) => verb.kind === "read" && verb.wanted === "blocks");
  const lastSentAt = new Map<string, number>();

  function checkOnce({ name }: Host, type: string, key: unknown): void {
    const [id, now] = [`${name} ${type} ${JSON.stringify(key, encodeBytes)}`, world.timeline.now()];
    if (now - (lastSentAt.get(id) ?? -Infinity) < REPEAT_MICROS && !REPEATABLE.test(type) && !mayRetry)
      throw new Violation("sent_twice", `${name} repeats ${type} at once, although nothing has failed`);
    lastSentAt.set(id, now);
  }

  /**
   * Returns true if a user signed the host's pending image without supplying its files, so that it may have no source. A
   * canary's pre-signed rollback does not qualify: the servers must keep its files.
   */
  function isSignedWithoutFiles(host: Host, path: unknown): boolean {
    return [...clients.values()].some(
      ({ upload, known }) =>
        upload.path === path && known !== null && known === versionsAt(host, upload.path).promised,
    );
  }

  function onStep(host: Host, { event, effects, received, sent }: DecodedStep): void {
    // A server keeps its database lock open.
    if (
      event.kind === "disk_done" &&
      host.requests().size === 0 &&
      host.disk.openHandles() > Number(nodes.has(host.name))
    )
      throw new Violation("books_differ", `${host.name} has open files, although no disk request is running`);
    if (world.timeline.now() >= calmUntil) return;
    // Each receipt gives a client a reason to request a confirmation again.
    if (received?.type === "ReceivedImage")
      for (const id of lastSentAt.keys())
        if (id.startsWith(`${host.name} GetIndexAt `)) lastSentAt.delete(id);
    const symptoms: string[] = [];
    if (event.kind === "disk_done" && !event.result.ok && !EXPECTED_ERRORS.test(event.result.code))
      symptoms.push(`the disk error ${event.result.code}`);
    if (event.kind === "conn_closed" && (event.why === "silent" || event.why === "broken"))
      symptoms.push(`a ${event.why} connection`);
    for (const effect of effects) {
      const name = effect.kind === "trace" ? effect.mark : effect.kind === "report" ? effect.report.type : "";
      if (CONTENTION.test(name)) return void (calmUntil = 0);
      mayRetry ||= name === "block_retried";
      const mayStall =
        effect.kind === "trace" &&
        name === "download_stalled" &&
        isSignedWithoutFiles(host, effect.fields["path"]);
      if (FAULT_SYMPTOMS.test(name) && !mayStall) symptoms.push(name);
      if (effect.kind === "report") checkOnce(host, name, effect.report);
      if (
        effect.kind === "disk" &&
        "image" in effect.request &&
        "stage" in effect.request &&
        /^(prepare|ready|commit)/.test(effect.request.kind)
      )
        checkOnce(host, effect.request.kind, effect.request.stage);
    }
    for (const { kind, type, conn, body, size } of sent) {
      if (size > SHORT_FRAME_BYTES) continue;
      const error = type === "Error" && typeof body === "string" ? body : null;
      mayRetry ||= error !== null;
      if (error !== null && !EXPECTED_ERRORS.test(error)) symptoms.push(`the error "${error}"`);
      if (kind !== "response" && !(readsRandomly && !nodes.has(host.name)))
        checkOnce(host, type, [conn, body]);
    }
    if (symptoms.length > 0)
      throw new Violation("falsely_blamed", `${host.name} encounters ${symptoms[0]} without any fault`);
  }

  return { onStep, onClientStep: onStep };
}

function encodeBytes(_: string, value: unknown): unknown {
  return value instanceof Map ? [...value] : value instanceof Uint8Array ? byteString(value) : value;
}
