/**
 * Runs half of the fixed scripts that `.ci/run` leaves out. Two files share them, so that two workers can run them.
 *
 * @module-tag slow
 */
import { listFixedScripts } from "../../sim/cli/coverage/fixed-scripts.ts";
import { testFixedScripts } from "./support/fixed-scripts.ts";

testFixedScripts(listFixedScripts().filter(({ isDeferred }, at) => isDeferred && at % 2 === 1));
