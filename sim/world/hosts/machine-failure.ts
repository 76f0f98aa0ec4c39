/**
 * Wraps an exception from a state machine or a storage routine, which indicates a bug, with the host and event at which
 * it occurred.
 */
export class MachineFailure extends Error {
  readonly host: string;

  constructor(host: string, where: string, cause: unknown) {
    super(`${host}: ${cause instanceof Error ? cause.message : String(cause)}\n${where}`, { cause });
    this.host = host;
  }
}
