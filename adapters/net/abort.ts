/** Ties the lifetime of a socket or request to an abort signal. */
import type { EventEmitter } from "node:events";

/** Unlike the `signal` option of Node.js, this emits no error on a socket whose owner has already removed its listeners. */
export function destroyOnAbort(
  stream: EventEmitter & { destroy(): unknown },
  signal: AbortSignal | undefined,
): void {
  const destroy = (): void => void stream.destroy();
  if (signal?.aborted === true) return destroy();
  signal?.addEventListener("abort", destroy);
  stream.once("close", () => signal?.removeEventListener("abort", destroy));
}
