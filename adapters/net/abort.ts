/** Ties the lifetime of a socket or request to an abort signal. */
import type { Duplex } from "node:stream";
import type { EventEmitter } from "node:events";
import { rawSocketOf } from "./tcp/raw-socket.ts";

const detachers = new WeakMap<object, () => void>();

/** Unlike the `signal` option of Node.js, this emits no error on a socket whose owner has already removed its listeners. */
export function destroyOnAbort(
  stream: EventEmitter & { destroy(): unknown },
  signal: AbortSignal | undefined,
): void {
  const destroy = (): void => void stream.destroy();
  if (signal?.aborted === true) return destroy();
  const detach = (): void => {
    signal?.removeEventListener("abort", destroy);
    stream.off("close", detach);
  };
  detachers.get(stream)?.();
  detachers.set(stream, detach);
  signal?.addEventListener("abort", destroy);
  stream.once("close", detach);
}

/** Lets a socket, and the tunnel underneath it, outlive the call that has opened it. */
export function keepAfterAbort(socket: Duplex): void {
  for (const each of [socket, rawSocketOf(socket) ?? socket]) detachers.get(each)?.();
}
