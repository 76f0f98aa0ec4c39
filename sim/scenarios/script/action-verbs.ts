/** The verbs that take effect at once. */
import { CLIENT_VERBS } from "./client-verbs.ts";
import { FAULT_VERBS } from "./fault-verbs.ts";
import { OPERATOR_VERBS } from "./operator-verbs.ts";

export const ACTIONS = { ...CLIENT_VERBS, ...FAULT_VERBS, ...OPERATOR_VERBS };
