/** Each script in `regressions/` reproduces a fixed bug. Two files share them, so that two workers can run them. */
import { describe } from "vitest";
import { testFixedScripts } from "./support/fixed-scripts.ts";

describe("regressions", () => testFixedScripts("regressions", { shard: 2, shards: 2 }));
