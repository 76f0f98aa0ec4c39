/**
 * Generates the statement that stops a program on a Node.js that is too old to run it. npm only warns about such a
 * version, and the program would otherwise crash at its first use of a newer function.
 *
 * The statement is ES5, and must run before any file with newer syntax is loaded.
 */
import { readFileSync } from "node:fs";

type Manifest = {
  readonly engines: { readonly node: string };
  readonly config: { readonly oldestNode: string };
};
const { engines, config } = JSON.parse(
  readFileSync(new URL("../package.json", import.meta.url), "utf8"),
) as Manifest;

/** The pipelines and applications of earlier releases pin versions below `engines`, and must keep working. */
export const OLDEST_NODE = config.oldestNode;

/** `EX_CONFIG`, after which the systemd unit does not restart the server. */
const EXIT_CONFIG = 78;

/** `fail` returns the statements that report the message, given the expression that evaluates to it. */
function buildGuard(fail: (message: string) => string): string {
  const [major, minor] = OLDEST_NODE.split(".");
  const message = `"Ciruela needs Node.js ${engines.node.replace(">=", "")}, and cannot start below ${OLDEST_NODE}, but " + process.execPath + " is " + process.version + ": upgrade Node.js, or use the single executable or the Debian package, which include it"`;
  const isOld = `v[0] < ${major} || (v[0] === ${major} && v[1] < ${minor})`;
  return `(function (v) { if (${isOld}) { ${fail(message)} } })(process.versions.node.split(".").map(Number));`;
}

export const PROGRAM_GUARD = buildGuard(
  (message) => `console.error("error: " + ${message}); process.exit(${EXIT_CONFIG});`,
);
/** A library must not end its application's process. */
export const LIBRARY_GUARD = buildGuard((message) => `throw new Error(${message});`);
