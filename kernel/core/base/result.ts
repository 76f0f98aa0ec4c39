/** The `Result` type, for operations that can fail on invalid input without throwing. */

/** Either a value, or a failure with a stable error code and a detail message for the log. */
export type Result<T, Code extends string> = OkResult<T> | ErrorResult<Code>;
export type OkResult<T> = { readonly ok: true; readonly value: T };
/** A failure. Callers may depend on `code`, whereas `detail` is human-readable text that may change. */
export type ErrorResult<Code extends string> = {
  readonly ok: false;
  readonly code: Code;
  readonly detail: string;
};

export function okResult<T>(value: T): OkResult<T> {
  return { ok: true, value };
}

export function errorResult<Code extends string>(code: Code, detail = ""): ErrorResult<Code> {
  return { ok: false, code, detail };
}
