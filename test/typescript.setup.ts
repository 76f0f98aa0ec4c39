/** Lets a process of the tests load TypeScript. A flag of Node would do the same, and slow down each thread that a test starts. */
import { register } from "tsx/esm/api";

const REGISTERED = Symbol.for("tsx is registered"); // this file runs before each test file

if (!(REGISTERED in globalThis)) Object.assign(globalThis, { [REGISTERED]: register() });
