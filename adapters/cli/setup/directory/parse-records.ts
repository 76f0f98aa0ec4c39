/** Parses `applied.json` of the cluster directory, and the record on a server. */
import {
  type Baseline,
  EMPTY_BASELINE,
  EMPTY_RECORD,
  OPTIONAL_FIELDS,
  type Revision,
  type ServerRecord,
} from "../../../../kernel/client/setup/files/applied-state.ts";
import { isSourceName, PRIVATE_ENTRY } from "../../../../kernel/client/setup/files/managed-files.ts";

/** Returns null if the text is invalid. */
export function parseBaseline(text: string): Baseline | null {
  return parseLike(EMPTY_BASELINE, text);
}

/** A missing or invalid record counts as empty, so every file that differs counts as edited on the server. */
export function parseServerRecord(text: string): ServerRecord {
  const record = parseLike(EMPTY_RECORD, text) ?? EMPTY_RECORD;
  return Object.keys(record.source).every((name) => isSourceName(name) || name === PRIVATE_ENTRY)
    ? record
    : EMPTY_RECORD;
}

/** Parses an object whose fields have the types of those in `template`. Arrays and objects hold strings. */
function parseLike<Shape extends Revision>(template: Shape, text: string): Shape | null {
  const matches = (value: unknown, model: unknown): boolean =>
    typeof value === "object" && value !== null
      ? value.constructor === model?.constructor &&
        Object.values(value).every((each) => typeof each === "string")
      : value !== null && typeof value === typeof model;
  try {
    const defaults = Object.entries(OPTIONAL_FIELDS).filter(([key]) => key in template);
    const parsed = { ...Object.fromEntries(defaults), ...(JSON.parse(text) as object) } as Shape &
      Record<string, unknown>;
    const isValid = Object.entries(template).every(([key, model]) => matches(parsed[key], model));
    return isValid && parsed.history.every((each) => /^[0-9a-f]{64}$/.test(each)) ? parsed : null;
  } catch {
    return null;
  }
}
