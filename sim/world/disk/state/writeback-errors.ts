/**
 * Models how Linux reports write-back errors (lib/errseq.c).
 *
 * Each file and each file system has an error counter. A descriptor samples the counter when it is opened, and reports
 * each later error once. It reports an error from before it was opened only if no other descriptor has reported that
 * error yet.
 */
export type WritebackErrors = {
  readonly count: number;
  /** True if the latest write-back error has already been reported through some file descriptor. */
  readonly isReported: boolean;
};

export const NO_WRITEBACK_ERRORS: WritebackErrors = { count: 0, isReported: true };

export function withWritebackError({ count, isReported }: WritebackErrors): WritebackErrors {
  return { count: isReported ? count + 1 : count, isReported: false };
}

export function withErrorReported({ count }: WritebackErrors): WritebackErrors {
  return { count, isReported: true };
}

/**
 * Returns the count that a newly opened descriptor stores. The descriptor reports an error whenever the current count
 * differs.
 */
export function sampleErrorCount({ count, isReported }: WritebackErrors): number {
  return isReported ? count : 0;
}
