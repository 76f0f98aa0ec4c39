/** Each script in `behaviour/` states a result that no invariant covers, such as a status page, a duration or a cost. */
import { describe } from "vitest";
import { testFixedScripts } from "./support/fixed-scripts.ts";

describe("behaviour", () => testFixedScripts("behaviour"));
