/** The cluster in a line. */
import type { Server } from "./server.ts";
import { counted } from "./words.ts";

/** @param isLost  the server of this page does not answer, so that nothing is known of the present */
export function summaryOf(servers: readonly Server[], isLost: boolean): string {
  if (servers.length === 0) return "no answer yet";
  const silent = servers.filter((each) => each.state === "silent").length;
  const unasked = servers.filter((each) => each.state === "unasked").length;
  const ill = servers.filter((each) => each.problems.length > 0).length;
  const parts = [
    counted(servers.length, "server"),
    silent > 0 ? `${silent} without an answer` : "",
    ill > 0 ? `${ill} with problems` : "",
    unasked > 0 ? `${unasked} not asked yet` : "",
    isLost ? "out of date" : silent + ill + unasked === 0 ? "all well" : "",
  ];
  return parts.filter((part) => part !== "").join(" \u00b7 ");
}
