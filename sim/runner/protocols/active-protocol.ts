/**
 * Selects the protocol that simulator commands run, which by default is Ciruela's kernel.
 *
 * With `--cast FILE`, the bundler replaces this module with one that loads that file through `custom-protocol.ts`.
 * With `--invariant FILE`, it does the same through `user-invariant.ts`.
 */
import type { Script } from "../../scenarios/script/script.ts";

export { kernelProtocolWith as castOf } from "./kernel-protocol.ts";

/** Filters a generated script down to the actions that the protocol supports. The kernel supports all of them. */
export const suited = (script: Script): Script => script;
