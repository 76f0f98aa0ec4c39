/** One server of the cluster, as the page knows it. */
import type { Contact } from "../../../kernel/contact.ts";
import type { Overview, Problem } from "./answers.ts";

export type Server = {
  /** Empty for this server, as long as it has not heard itself. */
  readonly address: string;
  readonly name: string;
  readonly state: "unasked" | "answers" | "silent";
  readonly isSelf: boolean;
  /** By the clock of the server whose page this is. */
  readonly heard: number | null;
  readonly overview: Overview | null;
  /** Of one that is silent, what the server of this page has found out. */
  readonly contact: Contact;
  /** Its own, causes first. None only says that a silent or cut-off server is not heard: that server's row says it. */
  readonly problems: readonly Problem[];
};
