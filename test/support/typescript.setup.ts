/**
 * Registers the tsx loader, so that a test process can import TypeScript. A Node flag would do the same, but would also
 * slow down every worker thread that a test starts.
 */
import { register as registerHooks } from "node:module";
import { register } from "tsx/esm/api";

/** Guards against registering twice, because Vitest runs this file before each test file. */
const REGISTERED = Symbol.for("tsx is registered");

if (!(REGISTERED in globalThis)) {
  Object.assign(globalThis, { [REGISTERED]: register() });
  registerHooks("./drop-name-helper.mjs", import.meta.url);
  registerHooks("./instrument-constants.mjs", import.meta.url);
}
