/**
 * Registers the TypeScript loader, so that a test process can import the sources. A Node flag would do the same, but
 * would also slow down every worker thread that a test starts.
 */
import { registerHooks } from "node:module";
import { load, resolve } from "./typescript-loader.mjs";

/** Guards against registering twice, because Vitest runs this file before each test file. */
const REGISTERED = Symbol.for("the TypeScript loader is registered");

if (!(REGISTERED in globalThis)) {
  Object.assign(globalThis, { [REGISTERED]: true });
  registerHooks({ resolve, load });
}
