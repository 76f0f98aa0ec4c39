/** Runs an update routine in virtual time against scripted task results, and builds those results. */
import { addDirectory, addFile, build, createBuilder } from "../../../../../kernel/core/index/builder.ts";
import { BASE, IMAGE, START, WALL } from "../upload/transfer-fixture.ts";

/**
 * `script` has a list of results for each kind of task, of which the last one repeats. A function computes its result
 * from the request.
 */
export function runScripted(routine, script) {
  const [tasks, notices] = [[], []];
  const requests = (kind: string) => tasks.filter((each) => each.kind === kind);
  let at = 0;
  function run(current) {
    for (let steps = 0; steps < 10_000; steps++) {
      const { done, value } = current.next(START + at);
      if (done) return value;
      if (value.kind === "wait") at = value.until - START;
      if (value.kind === "notify") notices.push(value.notice.kind);
      if (value.kind === "start") value.task.result = perform(value.task);
    }
    throw new Error("the routine does not end");
  }
  function perform({ kind, request }) {
    if (kind === "branch") return run(request.routine) ?? null;
    const results = script[kind] ?? [kind === "resolve" ? [] : null];
    const result = results[Math.min(requests(kind).length, results.length - 1)];
    tasks.push({ kind, at, ...request });
    return typeof result === "function" ? result(request) : result;
  }
  return { result: run(routine), requests, notices, elapsedMs: at };
}

export function* constant(value?: unknown) {
  yield { kind: "now" };
  return value;
}

export function indexOf(image: string, ...files: string[]) {
  const builder = createBuilder("blake2b/256", 32_768);
  addDirectory(builder, "/");
  for (const name of files) addFile(builder, name, false, 1);
  return { ...build(builder), image };
}

export const EARLIER = WALL - 10_000;

export function readOf(index = indexOf(BASE), provenance = {}) {
  const defaults = {
    hosts: new Map(),
    address: "n1:1",
    timestamp: EARLIER,
    arriving: null,
    newest: { address: null },
  };
  return { ok: true, index, provenance: { ...defaults, ...provenance } };
}

export const failedRead = (code: string) => ({ ok: false, code });
export const versionOf = (image: string, facts = {}) => ({
  image,
  timestamp: EARLIER,
  isPresent: true,
  afterFailed: false,
  first: null,
  signers: [],
  ...facts,
});

export function serverOf(number: number, image: string | null, facts = {}) {
  const address = `n${number}:1`;
  return {
    address,
    addresses: [address],
    machine: `n${number}`,
    answered: true,
    features: ["records"],
    refused: null,
    versions: image === null ? [] : [versionOf(image)],
    holdings: image === null ? [] : [{ image, state: "complete", since: "" }],
    ...facts,
  };
}

export const serving = (...images: (string | null)[]) => images.map((image, at) => serverOf(at + 1, image));

/** Returns an upload task that emits these reports. */
export const uploadOf =
  (finished, ...reports) =>
  ({ onReport }) => {
    for (const report of [{ type: "scanned", image: IMAGE }, ...reports, { type: "finished", ...finished }])
      onReport(report);
    return {
      succeeded: finished.ok === true,
      sourceFailed: finished.why === "source",
      index: indexOf(IMAGE, "a"),
    };
  };
