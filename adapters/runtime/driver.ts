/**
 * The event loop that connects a state machine to its ports. Production and the simulator use the same driver.
 *
 * The driver passes one event to the machine, performs all resulting effects in order, and sets the alarm once the
 * queue is empty. `step` is never re-entered: an event that arrives while effects are being performed is queued.
 */
import type { Effect } from "../../kernel/boundary/effect.ts";
import type { Event } from "../../kernel/boundary/event.ts";
import { assert, unreachable } from "../../kernel/core/base/assert.ts";
import type { Address, ConnId, Digest, OpId } from "../../kernel/core/model/ids.ts";
import type { DiskResult } from "../../kernel/storage/disk-results.ts";
import type { Machine, Ports } from "./ports.ts";

export type Driver = { readonly feed: (event: Event) => void };

export function createDriver(machine: Machine, ports: Ports): Driver {
  const queue: Event[] = [];
  let busy = false;

  function feed(event: Event): void {
    queue.push(event);
    if (busy) return;
    busy = true;
    try {
      for (let next = queue.shift(); next !== undefined; next = queue.shift()) {
        for (const effect of machine.step(next, ports.clock.now())) perform(effect);
      }
    } finally {
      busy = false;
    }
    ports.clock.setAlarm(machine.wakeAt(), wake);
  }

  function wake(): void {
    feed({ kind: "wake" });
  }

  // These callbacks are created outside `perform`, because a closure created there would keep the effect's bytes alive
  // until completion.
  function onSent(conn: ConnId): () => void {
    return () => feed({ kind: "sent", conn });
  }
  function onDiskDone(op: OpId): (result: DiskResult) => void {
    return (result) => feed({ kind: "disk_done", op, result });
  }
  function onDiskProgress(op: OpId): () => void {
    return () => feed({ kind: "disk_moves", op });
  }
  function onVerified(op: OpId): (holds: readonly boolean[]) => void {
    return (holds) => feed({ kind: "verified", op, holds });
  }
  function onDigested(op: OpId): (digest: Digest) => void {
    return (digest) => feed({ kind: "digested", op, digest });
  }
  function onCoded(kind: "compressed" | "decompressed", op: OpId): (bytes: Uint8Array | null) => void {
    return (bytes) => feed({ kind, op, bytes });
  }
  function onResolved(op: OpId): (addresses: readonly Address[]) => void {
    return (addresses) => feed({ kind: "resolved", op, addresses });
  }
  function onHttpResponse(op: OpId): Parameters<Ports["pages"]["get"]>[2] {
    return (body, date, info) =>
      feed({ kind: "http_got", op, body, ...info, ...(date === undefined ? {} : { date }) });
  }
  function onSigned(op: OpId, timestamp: number): Parameters<NonNullable<Ports["signer"]>["sign"]>[1] {
    return (signed) => {
      const signatures = signed.map((each) => each.map(({ signature }) => signature));
      feed({
        kind: "signed",
        op,
        timestamp,
        signatures,
        keys: signed.map((each) => each.map(({ publicKey }) => publicKey)),
      });
    };
  }

  function perform(effect: Effect): void {
    switch (effect.kind) {
      case "send_datagram":
        return ports.datagrams.send(effect.to, effect.bytes, effect.sealed);
      case "dial":
        return ports.links.dial(effect.conn, effect.address, effect.tls);
      case "send_frame":
        return ports.links.send(
          effect.conn,
          effect.bytes,
          effect.told ? onSent(effect.conn) : undefined,
          effect.asksIndex,
        );
      case "close":
        return ports.links.close(effect.conn);
      case "relax_keepalive":
        return ports.links.relaxKeepalive?.(effect.conn);
      case "disk":
        return ports.storage.run(effect.request, onDiskDone(effect.op), onDiskProgress(effect.op));
      case "verify":
        return ports.verifier.verify(effect.checks, onVerified(effect.op));
      case "digest":
        return ports.digester.digest(effect.bytes, onDigested(effect.op));
      case "compress":
        return ports.compressor.compress(effect.bytes, effect.level, onCoded("compressed", effect.op));
      case "decompress":
        return ports.compressor.decompress(effect.bytes, effect.length, onCoded("decompressed", effect.op));
      case "resolve":
        return ports.names.resolve(effect.name, onResolved(effect.op), effect.port);
      case "http_get":
        return ports.pages.get(
          effect.address,
          effect.path,
          onHttpResponse(effect.op),
          effect.tls,
          effect.extendedTimeout,
        );
      case "run_hook": {
        const { kind: _, op, ...run } = effect;
        assert(ports.hooks !== undefined, "only a server runs hooks");
        return ports.hooks.run(op, run, (end) => feed({ kind: "hook_done", op, end }));
      }
      case "systemctl": {
        const { kind: _, op, ...request } = effect;
        assert(ports.hooks !== undefined, "only a server acts on services");
        return ports.hooks.systemctl(op, request, (result) => feed({ kind: "systemctl_done", op, result }));
      }
      case "end_hook":
        return ports.hooks?.end(effect.op);
      case "sign":
        assert(ports.signer !== undefined, "only an uploader emits sign effects");
        return ports.signer.sign(effect.payloads, onSigned(effect.op, effect.timestamp));
      case "report":
        assert(ports.reporter !== undefined, "only an uploader emits report effects");
        return ports.reporter.report(effect.report);
      case "trace":
        return ports.tracer.trace(effect.mark, effect.fields);
      case "block":
        assert(ports.taker !== undefined, "only a reader emits block effects");
        return ports.taker.take(effect.block, effect.given);
      case "ready":
        return ports.ready?.();
      case "measure_space":
        return ports.measureSpace?.();
      case "failed":
        return ports.failed?.(effect.code, effect.detail);
      case "stopped":
        return ports.stopped();
      default:
        return unreachable(effect);
    }
  }

  return { feed };
}
