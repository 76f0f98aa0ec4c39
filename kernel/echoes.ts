/**
 * Problems that often follow from another one: a server that hears no other has a problem for each peer, and a full disk one for
 * each download. Short lists show them last, so that they hide no cause.
 */
const ECHO = /^(?:peer|key of|connections of|download|removal of|cleanup of) /;

export function isEcho(about: string): boolean {
  return ECHO.test(about);
}

/** Otherwise in the order in which they are given. */
export function causesFirst<Each extends { readonly about: string }>(all: readonly Each[]): readonly Each[] {
  return [...all.filter(({ about }) => !isEcho(about)), ...all.filter(({ about }) => isEcho(about))];
}
