/** Formats the one-line summary of the cluster's health, and the warning about unencrypted traffic. */
import type { ServerInfo } from "./server-info.ts";
import { pluralise, abbreviateNames } from "../components/format.ts";

/** Formats the summary. `isLost` is true if the dashboard's server is not responding, so that our data is stale. */
export function formatClusterSummary(servers: readonly ServerInfo[], isLost: boolean): string {
  if (servers.length === 0) return "waiting for the server";
  const unreachable = servers.filter((each) => each.state === "silent").length;
  const unpolled = servers.filter((each) => each.state === "unasked").length;
  const unhealthy = servers.filter((each) => each.problems.length > 0).length;
  const parts = [
    pluralise(servers.length, "server"),
    unreachable > 0 ? `${unreachable} unreachable` : "",
    unhealthy > 0 ? `${unhealthy} with problems` : "",
    unpolled > 0 ? `${unpolled} not polled yet` : "",
    isLost ? "out of date" : unreachable + unhealthy + unpolled === 0 ? "all healthy" : "",
  ];
  return parts.filter((part) => part !== "").join(" \u00b7 ");
}

/**
 * Returns a warning if any server accepts unencrypted traffic, or an empty string. One open server exposes the whole
 * cluster.
 */
export function encryptionWarning(servers: readonly ServerInfo[]): string {
  const known = servers.filter(({ overview }) => overview?.mode != null);
  const notClosed = known.filter(({ overview }) => overview?.mode !== "closed");
  if (notClosed.length === 0) return "";
  if (known.every(({ overview }) => overview?.mode === "open")) return "Traffic is not encrypted";
  return `Unencrypted traffic is accepted by ${abbreviateNames(notClosed)}`;
}
