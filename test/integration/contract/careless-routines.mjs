// Storage routines that return or modify their arguments. They are plain JavaScript, because a worker thread loads this
// file directly.
let completed = 0;

export function* programOf(request) {
  if (request.kind === "sum_index") request.text.fill(0);
  // Each checkpoint outlasts a time slice and the batching of results, so that every result is sent on its own.
  for (let piece = 0; piece < (request.pieces ?? 0); piece++) {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3);
    yield { call: "checkpoint" };
  }
  completed += 1;
  const bytes = request.bytes ?? request.text;
  if (bytes === undefined) return { ok: true, value: { kind: "reclaimable", bytes: completed } };
  return { ok: true, value: { kind: "bytes", bytes: bytes.subarray(0) } };
}
