/**
 * Detects whether the native bindings work on this system.
 *
 * The bindings need Linux, glibc 2.28 or later, and the optional koffi package. The server and `ciruela mount` require
 * them. Every other client command must import them only behind `hasNativeBindings`.
 */
import { getEnvironmentData, setEnvironmentData } from "node:worker_threads";
import { isSingleExecutable } from "./executable/runtime.ts";
import { IS_LINUX } from "./platform.ts";

const PORTABLE_KEY = "ciruela.portable";
let detection: Promise<boolean> | null = null;
let loadError: unknown = null;

/** Completes a sentence that begins with the name of a program which cannot run without the bindings. */
export function explainMissingBindings(): string {
  return isSingleExecutable() && loadError instanceof Error
    ? loadError.message
    : "needs Linux with glibc 2.28 or later, and the npm package koffi";
}

/**
 * Returns true if the native bindings can be used. Worker threads inherit their parent's result, if it has one, so a server's
 * storage thread that cannot load them fails instead of continuing with weaker guarantees.
 */
export function hasNativeBindings(): Promise<boolean> {
  const isPortable: unknown = getEnvironmentData(PORTABLE_KEY);
  return isPortable === undefined
    ? (detection ??= detectNativeBindings())
    : Promise.resolve(isPortable !== true);
}

async function detectNativeBindings(): Promise<boolean> {
  // The module binds all of its functions as it loads, so it also throws with musl, which lacks some of them.
  const isLoaded = IS_LINUX && (await import("./libc.ts").catch(recordLoadError)) !== null;
  setEnvironmentData(PORTABLE_KEY, !isLoaded);
  return isLoaded;
}

function recordLoadError(error: unknown): null {
  loadError = error;
  return null;
}
