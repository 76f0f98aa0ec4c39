/**
 * Runs the fixed scripts that `choose-scripts` has chosen, and those that were added since.
 *
 * @module-tag ci
 * @module-tag slow
 */
import { listFixedScripts } from "../../sim/cli/coverage/fixed-scripts.ts";
import { testFixedScripts } from "./support/fixed-scripts.ts";

testFixedScripts(listFixedScripts().filter(({ isDeferred }) => !isDeferred));
