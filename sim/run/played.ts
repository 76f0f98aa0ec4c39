/**
 * The machines that commands run. `--cast FILE` puts another protocol in the place of this module: what `own-cast.ts`
 * makes of the exports of that file.
 */
import type { Script } from "../script/script.ts";

export { castWith as castOf } from "./cast.ts";

/** What of a planned script the protocol can be asked. The kernel can be asked everything. */
export const suited = (script: Script): Script => script;
