/** The `Result` type, for operations that can fail on invalid input without throwing. */

/** Either a value, or a failure with a stable error code and a detail message for the log. */
export type Result<T, Code extends string> = Accepted<T> | Refused<Code>;
export type Accepted<T> = { readonly ok: true; readonly value: T };
/** A failure. Callers may depend on `code`, whereas `detail` is human-readable text that may change. */
export type Refused<Code extends string> = {
  readonly ok: false;
  readonly code: Code;
  readonly detail: string;
};

export function accepted<T>(value: T): Accepted<T> {
  return { ok: true, value };
}

export function refused<Code extends string>(code: Code, detail = ""): Refused<Code> {
  return { ok: false, code, detail };
}
