/**
 * Marks the buffers that have several users on this thread. Transferring or freeing one would detach it from all of them,
 * so code that does either must check `isShared` first.
 */

const sharedBuffers = new WeakSet<ArrayBufferLike>();

/** Forbids this thread to transfer or free any buffer that `value` refers to. */
export function markShared(value: unknown): void {
  forEachBuffer(value, markBufferShared);
}

export function markBufferShared(buffer: ArrayBufferLike): void {
  sharedBuffers.add(buffer);
}

export function isShared(buffer: ArrayBufferLike): boolean {
  return sharedBuffers.has(buffer);
}

export function forEachBuffer(value: unknown, visit: (buffer: ArrayBufferLike) => void): void {
  if (typeof value !== "object" || value === null) return;
  if (ArrayBuffer.isView(value)) return visit(value.buffer);
  const isCollection = Array.isArray(value) || value instanceof Map || value instanceof Set;
  for (const inner of isCollection ? value : Object.values(value)) forEachBuffer(inner, visit);
}
