/** A Vitest matcher for timestamps on status pages. */
import { expect } from "vitest";

/** Matches any ISO 8601 timestamp, such as the `since` field of a problem on a status page. */
export const ANY_TIME: unknown = expect.stringMatching(/^\d{4}-\d\d-\d\dT[\d:.]+Z$/);
