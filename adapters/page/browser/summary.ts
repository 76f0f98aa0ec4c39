/** Formats the one-line summary of the cluster's health, and the warning about unencrypted traffic. */
import type { Server } from "./server.ts";
import { counted, fewNames } from "./words.ts";

/** Formats the summary. `isLost` is true if the dashboard's server is not responding, so that our data is stale. */
export function summaryOf(servers: readonly Server[], isLost: boolean): string {
  if (servers.length === 0) return "waiting for the server";
  const silent = servers.filter((each) => each.state === "silent").length;
  const unasked = servers.filter((each) => each.state === "unasked").length;
  const ill = servers.filter((each) => each.problems.length > 0).length;
  const parts = [
    counted(servers.length, "server"),
    silent > 0 ? `${silent} unreachable` : "",
    ill > 0 ? `${ill} with problems` : "",
    unasked > 0 ? `${unasked} not polled yet` : "",
    isLost ? "out of date" : silent + ill + unasked === 0 ? "all healthy" : "",
  ];
  return parts.filter((part) => part !== "").join(" \u00b7 ");
}

/**
 * Returns a warning if any server accepts unencrypted traffic, or an empty string. One open server exposes the whole
 * cluster.
 */
export function encryptionWarning(servers: readonly Server[]): string {
  const known = servers.filter(({ overview }) => overview?.mode != null);
  const notClosed = known.filter(({ overview }) => overview?.mode !== "closed");
  if (notClosed.length === 0) return "";
  if (known.every(({ overview }) => overview?.mode === "open")) return "Traffic is not encrypted";
  return `Unencrypted traffic is accepted by ${fewNames(notClosed)}`;
}
