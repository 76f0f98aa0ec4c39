/**
 * The entry point of the package `ciruela`.
 *
 * The library runs inside other people's programs. Nothing that it imports may print, prompt, handle a signal, set a V8 flag, start a thread
 * or exit the process.
 */
export { connect } from "./connect.ts";
export { CiruelaError } from "./error.ts";
