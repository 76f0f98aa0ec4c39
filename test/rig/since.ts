import { expect } from "vitest";

/** Matches `since` of any problem on a status page. */
export const ANY_TIME: unknown = expect.stringMatching(/^\d{4}-\d\d-\d\dT[\d:.]+Z$/);
