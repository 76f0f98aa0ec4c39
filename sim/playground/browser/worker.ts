/** Entry point of the playground's web worker, which plays a script, searches for a failure or reduces one. */
import { setActiveMutants } from "../../cli/mutation/active-mutants.ts";
import { createFastBlake2b } from "../../cli/workers/fast-blake2b.ts";
import { recordInBrowser } from "../../reports/recording/browser-run.ts";
import { type Crypto, createCrypto, PORTABLE_PRIMITIVES } from "../../world/determinism/cached-crypto.ts";
import { checkScript } from "../limits.ts";
import { recordScene } from "../record-scene.ts";
import { reduceFailure, searchForFailure } from "../search.ts";
import type { WorkerMessage, WorkerRequest } from "./worker-client.ts";

const loading = createFastBlake2b().then((blake2b) => createCrypto({ ...PORTABLE_PRIMITIVES, blake2b }));

function post(message: WorkerMessage): void {
  postMessage(message);
}

function perform({ task, versions }: WorkerRequest, crypto: Crypto): void {
  setActiveMutants(versions);
  if (task.kind === "play") return recordInBrowser(task.script, recordScene, post, crypto);
  const options: Parameters<typeof reduceFailure>[1] = {
    crypto,
    onRun: (progress) => post({ kind: "tried", progress }),
  };
  if (task.kind === "search") searchForFailure(task.seed, Infinity, options);
  else {
    const checked = checkScript(task.script);
    if (checked.ok) reduceFailure(checked.script, options);
  }
  post({ kind: "ended" });
}

addEventListener("message", ({ data }: MessageEvent<WorkerRequest>) => {
  loading
    .then((crypto) => perform(data, crypto))
    .catch((error: unknown) => post({ kind: "failed", error: String(error) }));
});
