/** The reasons for which `ciruela setup` fails. Each has an exit status. */

export type Fault = {
  readonly reason:
    | "usage"
    | "project"
    | "source"
    | "keys"
    | "local_disk"
    | "ssh_failed"
    | "not_root"
    | "setup_running"
    | "unsuitable_host"
    | "two_clusters"
    | "member_down"
    | "no_program"
    | "wrong_address"
    | "port_closed"
    | "step_failed"
    | "unhealthy_server"
    | "no_majority"
    | "invalid_configuration"
    | "stale_checkout"
    | "edited_on_server"
    | "keys_differ"
    | "unconfirmed_edit";
  readonly host: string | null;
  readonly message: string;
  /** Set if the host could not be used, but has shown that it is running. */
  readonly isAlive?: true;
};

export function faultOf(reason: Fault["reason"], host: string | null, message: string): Fault {
  return { reason, host, message };
}

export function formatFault({ host, message }: Fault): string {
  return host === null ? message : `${host}: ${message}`;
}
