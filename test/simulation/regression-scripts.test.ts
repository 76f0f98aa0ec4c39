/** Each script in `regressions/` reproduces a fixed bug. */
import { describe } from "vitest";
import { testFixedScripts } from "./support/fixed-scripts.ts";

describe("regressions", () => testFixedScripts("regressions"));
